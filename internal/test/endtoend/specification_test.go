//go:build unix

package endtoend

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// TestSpecification takes the steps that the project was specified with, in their order: the CMake build, a single node, a
// cluster from flags and from a file, a C++ program, monitoring, maintenance and a backup. Every further step comes from the
// text of an error, and must be listed in docs/installation.md and README.zh-CN.md.
func TestSpecification(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	build := t.TempDir()
	run(t, "cmake", "-S", "testdata/firstprogram", "-B", build, "-DCMAKE_PREFIX_PATH="+install(t).prefix)
	run(t, "cmake", "--build", build)
	program := filepath.Join(build, "first_program")
	for name, steps := range map[string]func(t *testing.T, program string){
		"one machine":                 onOneMachine,
		"three machines with flags":   onThreeMachinesWithFlags,
		"three machines with a file":  onThreeMachinesWithAFile,
		"three machines with domains": onThreeMachinesWithDomains,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			steps(t, program)
		})
	}
}

const firstProgramOutput = "owner Mei Lin\nversion_mismatch, found 10, listed 2\n"

var machineNames = []string{"ash", "birch", "cedar"}

// clusterCommands start three servers. The first has no seeds, and the others list the earlier ones.
var clusterCommands = []string{
	"./cache_server --port 8080 --node-id ash --data-dir ./store1",
	"./cache_server --port 8081 --node-id birch --data-dir ./store2 --seeds ash:8080",
	"./cache_server --port 8082 --node-id cedar --data-dir ./store3 --seeds ash:8080,birch:8081",
}

// configFile has every key of the specified file. Its arguments are the node ID and two seeds.
const configFile = `server:
  listen_address: "0.0.0.0"
  listen_port: 8080
  data_directory: "./store"
  max_connections: 400
  request_timeout_ms: 100
cluster:
  node_id: "%s"
  seed_nodes:
    - "%s:8080"
    - "%s:8080"
  replication_factor: 3
  shard_count: 1024
security:
  enable_authentication: true
  token_expiry_hours: 8
monitoring:
  enable_monitoring: true
  metrics_port: 9090
  retention_hours: 12
storage:
  engine_type: "lsm_tree"
  memtable_size_mb: 16
  enable_compression: false
`

func onOneMachine(t *testing.T, program string) {
	laptop := openTerminals(t, "laptop")[0]
	for _, line := range []string{"./cache_server --port 8080 --data-dir ./data --node-id ash", "./cache_server --config config.yaml"} {
		single := laptop.start(line)
		single.API()
		laptop.expect(program, firstProgramOutput)
		single.stop()
	}

	first := laptop.start(clusterCommands[0])
	first.API()
	for _, s := range []*server{laptop.start(clusterCommands[1]), laptop.start(clusterCommands[2])} {
		s.restartAs(s.advice("restart_as")) // the names do not resolve
	}
	laptop.await("./cachectl status", "3 of 3 nodes")
	laptop.expect(program, firstProgramOutput)
	laptop.expect("curl http://localhost:9090/metrics", `node="ash"`)
	operate(first, "curl http://localhost:8080")

	laptop.await("cat logs/metrics.log", "writes_per_second")
	if out, _ := laptop.try("grep ERROR logs/cache_server.log"); out != "" {
		t.Errorf("the first server has logged errors:\n%s", out)
	}
	first.restartAs(first.line + " --slow-op 1ns")
	laptop.await(program+"; grep SLOW logs/cache_server.log", "SLOW")
	laptop.expect("./cache_server --port 8083 --data-dir ./store1 2>/dev/null; grep -h ERROR logs/cache_server-*.log", "in use")
}

func onThreeMachinesWithFlags(t *testing.T, program string) {
	machines := openTerminals(t, machineNames...)
	var servers []*server
	for i, m := range machines {
		servers = append(servers, m.start(clusterCommands[i]))
	}
	first := servers[0]
	for _, s := range servers[1:] {
		first.term.expect(s.advice("create_certificates"), "")
	}
	for _, m := range machines {
		first.term.copyCertificates(m)
	}
	flags := servers[1].advice("add_to_first_server")
	for _, s := range servers[1:] {
		s.restartAs(s.advice("restart_as"))
	}

	// With only a part of the advice, the first server is reachable, and now both sides say what is missing.
	first.restartAs(first.line + " " + strings.Replace(flags, " --cluster-port=9080", "", 1))
	if advised := first.advice("restart_as"); !strings.Contains(advised, "--cluster-port=9080") {
		t.Errorf("the first server advises %s", advised)
	}
	servers[1].term.await("grep ERROR logs/cache_server.log", "the seed is a standalone server")

	first.restartAs(clusterCommands[0] + " " + flags)
	first.term.await("./cachectl status", "3 of 3 nodes")
	first.term.expect(program, firstProgramOutput)
	scrape(first.term)
	operate(first, "curl http://localhost:8080")
	first.term.await("grep WARN logs/cache_server.log", "this node has no Peers (--seeds)")
}

// startFromFiles starts a server on each machine, with the certificates that the first one asks for.
func startFromFiles(t *testing.T, machines []terminal) (servers []*server) {
	const line = "./cache_server --config config.yaml"
	refusal := machines[0].expect(line, "need TLS certificates")
	machines[0].expect(printed(t, refusal, `\S*cachectl certs .*`), "")
	for _, m := range machines {
		machines[0].copyCertificates(m)
		servers = append(servers, m.start(line))
	}
	machines[0].await("./cachectl status --ca certs/ca.pem --token-file store/admin.token", "3 of 3 nodes")
	return servers
}

// Only the node ID differs between the files, so the first server expects three nodes and the others two.
func onThreeMachinesWithAFile(t *testing.T, program string) {
	machines := openTerminals(t, machineNames...)
	for _, m := range machines {
		m.write("config.yaml", fmt.Sprintf(configFile, m.Name, "birch", "cedar"))
	}
	first := startFromFiles(t, machines)[0]

	variables := printed(t, first.term.expect(program, "connect failed"), `export .*`)
	first.term.expect(variables+"; "+program, firstProgramOutput)
	scrape(first.term)
	plain := first.term.expect("curl http://localhost:8080/api/stats", "Use https")
	operate(first, printed(t, plain, `curl .* https://localhost:8080`))
}

// The seeds have a domain, and each machine's hosts file maps its short name to a loopback address, as Debian's does.
func onThreeMachinesWithDomains(t *testing.T, _ string) {
	machines := openTerminals(t, machineNames...)
	for _, m := range machines {
		hosts := []string{"127.0.1.1 " + m.Name}
		for _, each := range machines {
			hosts = append(hosts, each.Addr+" "+each.Name+".bank.test")
		}
		m.SetHosts(hosts...)
		m.write("config.yaml", fmt.Sprintf("server: {listen_address: 0.0.0.0, data_directory: store}\nsecurity: {enable_authentication: true}\n"+
			"cluster: {node_id: %s, seed_nodes: [ash.bank.test:8080, birch.bank.test:8080, cedar.bank.test:8080]}\n", m.Name))
	}
	startFromFiles(t, machines)
	machines[0].expect("./cachectl nodes --ca certs/ca.pem --token-file store/admin.token", "birch.bank.test:9080")
}

// scrape reads the metrics of all machines by their names, also with Prometheus if that is installed.
func scrape(term terminal) {
	var targets []string
	for _, name := range machineNames {
		term.await("curl http://"+name+":9090/metrics", `node="`+name+`"`)
		targets = append(targets, "'"+name+":9090'")
	}
	if hasPrometheus() {
		term.write("prometheus.yml", "scrape_configs: [{job_name: bank, scrape_interval: 1s, static_configs: [{targets: ["+strings.Join(targets, ", ")+"]}]}]")
		term.scrapeWithPrometheus("prometheus.yml")
	}
}

// operate sends the monitoring and maintenance requests, and creates a backup at an absolute path. curl ends with the server's URL.
func operate(s *server, curl string) {
	term := s.term
	for path, want := range map[string]string{"cluster/nodes": `"id":"cedar"`, "monitoring/hotkeys": `"hotkeys":`, "stats": `"ops":`} {
		term.expect(curl+"/api/"+path+" --fail", want)
	}
	for _, path := range []string{"cluster/rebalance", "storage/flush", "storage/compact"} {
		term.expect(curl+"/api/"+path+" --fail -X POST", "")
	}
	target := filepath.Join(term.t.TempDir(), "first_night")
	backup := curl + `/api/storage/backup -X POST -d '{"path": "` + target + `"}'`
	s.restartAs(s.line + " " + printed(term.t, term.expect(backup, "outside the backup root"), `--backup-root \S+`))
	term.await(curl+"/readyz --fail", `"reads":true`)
	term.expect(backup, `"path":"first_night"`)
	term.Run("test", "-f", filepath.Join(target, "MANIFEST.json"))
}

// The Prometheus configuration for the cluster of cachectl init works, and that cluster refuses CBC cipher suites.
func TestClusterOfInit(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	need(t, "prometheus", "--version")
	term := openTerminals(t, "laptop")[0]
	term.expect("./cachectl init demo", "")
	for _, node := range []string{"node1", "node2", "node3"} {
		term.start("./cache_server --config demo/" + node + ".yaml")
	}
	monitoring, err := filepath.Abs("../../../examples/monitoring")
	must(t, err)
	term.Run("sh", "-c", `cp "$0/prometheus-rules.yml" demo/certs/ca.pem . && sed s/10s/1s/ "$0/prometheus-tls.yml" >prometheus-tls.yml`, monitoring)
	term.scrapeWithPrometheus("prometheus-tls.yml")
	const connect = "curl --cacert ca.pem --tls-max 1.2 https://localhost:8080/healthz --ciphers "
	term.expect(connect+"ECDHE-ECDSA-AES128-GCM-SHA256", `"ok"`)
	term.expect(connect+"ECDHE-ECDSA-AES128-SHA", "handshake failure")
}
