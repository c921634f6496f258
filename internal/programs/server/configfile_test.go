package server

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/configfile"
)

func configIn(t *testing.T, text string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "config.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

const sampleConfig = `# as it is saved by hand
server:     {listen_address: "127.0.0.1", listen_port: 8080, data_directory: "./data", max_connections: 1000, request_timeout_ms: 100}
cluster:    {node_id: "node1", seed_nodes: ["node2:8080", "node3:8080"], replication_factor: 3, shard_count: 1024, insecure: true}
security:   {enable_authentication: true, token_expiry_hours: 12}
monitoring: {enable_monitoring: true, metrics_port: 9191, retention_hours: 24}
storage:    {engine_type: "lsm_tree", memtable_size_mb: 32, enable_compression: false}
`

func TestConfigFile(t *testing.T) {
	for name, text := range map[string]string{
		"as it is": sampleConfig, "with a byte-order mark": "\ufeff" + sampleConfig, "with CRLF": strings.ReplaceAll(sampleConfig, "\n", "\r\n"),
	} {
		file := configIn(t, text)
		cfg, err := parseConfig([]string{"--config", file, "--port", "8081"}, environment("CACHE_METRICS_PORT", "9292"))
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		if cfg.port != 8081 || cfg.metricsPort != 9292 || cfg.dataDir != filepath.Join(filepath.Dir(file), "data") || cfg.requestTimeout != 100*time.Millisecond ||
			cfg.nodeID != "node1" || cfg.cluster.seeds != "node2:8080,node3:8080" || cfg.shards != 1024 || !cfg.auth || cfg.tokenExpiry != 12*time.Hour ||
			cfg.memtableMB != 32 || cfg.compression != cache.CompressionNone {
			t.Errorf("%s: %+v", name, cfg)
		}
	}
	for text, port := range map[string]port{"# nothing yet\n": 8080, "cluster:\n  # node_id: n1\nserver:\n  listen_port: 81\n": 81} {
		if cfg, err := parseConfig([]string{"--config", configIn(t, text)}, environment()); err != nil || cfg.port != port {
			t.Errorf("only comments in %q: %+v, %v", text, cfg, err)
		}
	}
}

// The example file of the reference is valid.
func TestConfigFileOfTheReference(t *testing.T) {
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(page), "```yaml\n")
	text, _, _ := strings.Cut(rest, "```")
	file := configIn(t, text)
	certs := fstest.MapFS{"certs/ca.pem": {}, "certs/node1.pem": {}, "certs/node1.key": {}}
	if err := os.CopyFS(filepath.Dir(file), certs); err != nil {
		t.Fatal(err)
	}
	cfg, err := parseConfig([]string{"--config", file}, environment())
	if err != nil || cfg.cluster.expect != 3 || cfg.loopback() || cfg.apiCert == "" || cfg.cluster.tls.ca == "" {
		t.Errorf("%q: %+v, %v", text, cfg, err)
	}
}

// Servers whose files name one another found a cluster together, also where each names itself.
func TestSeedsOfAFileAreExpected(t *testing.T) {
	for seeds, want := range map[string]int{`"127.0.0.1:8081", "127.0.0.1:8082"`: 3, `"127.0.0.1:8080", "127.0.0.1:8081"`: 2, `"127.0.0.2:8080", "127.0.0.3:8080"`: 3} {
		file := configIn(t, "cluster: {node_id: n1, seed_nodes: ["+seeds+"]}\n")
		if cfg, err := parseConfig([]string{"--config", file}, environment()); err != nil || cfg.cluster.expect != want {
			t.Errorf("%s: %d servers are expected, want %d; %v", seeds, cfg.cluster.expect, want, err)
		}
		if cfg, err := parseConfig([]string{"--config", file, "--seeds", "127.0.0.1:8081"}, environment()); err != nil || cfg.cluster.expect != 0 {
			t.Errorf("seeds of a flag: %d servers are expected; %v", cfg.cluster.expect, err)
		}
	}
}

// A server that counts itself, or another server twice, waits for one more server than there are.
func TestSeedsOfAFileInOtherSpellings(t *testing.T) {
	for _, c := range []struct{ listen, seeds string }{
		{"fd00:a::1", "[FD00:A::1]:8080,[fd00:a::2]:8080"},
		{"fd00:000a:0:0:0:0:0:1", "[fd00:a::1]:8080,[fd00:a::2]:8080,[FD00:A::2]:8080"},
		{"10.0.0.1", "[::ffff:10.0.0.1]:8080,10.0.0.2:8080"},
		{"n1.bank", "N1.Bank:8080,n2.bank:8080"},
		{"::", "127.0.0.1:8080,127.0.0.1:8081"}, // one of all addresses
		{"0.0.0.0", "localhost:8080,127.0.0.2:8080,127.0.0.2:8081"},
		{"127.0.0.1", "localhost:8080,localhost:8081,127.0.0.1:8081"},
		{"localhost", "127.0.0.1:8080,127.0.0.2:8080"},
		{"::1", "localhost:8080,127.0.0.2:8080"},
		{"127.0.0.2", "localhost:8080,127.0.0.2:8080"},
	} {
		cfg := config{listenAddress: c.listen, port: 8080, cluster: clusterConfig{seeds: c.seeds}}
		if got := cfg.otherSeeds(); got != 1 {
			t.Errorf("%+v: %d other servers", c, got)
		}
	}
}

// Every setting that names a file or directory refuses a URL, from a flag, a variable or the file.
func TestPathsRefuseURLs(t *testing.T) {
	keys := map[string]string{}
	for section, all := range configfile.Settings() {
		for name, s := range all {
			keys[s.Flag] = section + ": {" + name + ": '%s'}"
		}
	}
	paths := 0
	flags(new(config)).VisitAll(func(f *flag.Flag) {
		if kind, _ := flag.UnquoteUsage(f); !strings.HasPrefix(kind, "file") && !strings.HasPrefix(kind, "director") {
			return
		}
		paths++
		value := "s3://bucket/cache"
		if f.Name == "key-file" || f.Name == "recover" {
			value = "first," + value
		}
		_, asFlag := parseConfig([]string{"--" + f.Name, value}, environment())
		_, asVariable := parseConfig(nil, environment(envName(f.Name), value))
		errs := []error{asFlag, asVariable}
		if key := keys[f.Name]; key != "" {
			_, inFile := parseConfig([]string{"--config", configIn(t, fmt.Sprintf(key, value))}, environment())
			errs = append(errs, inFile)
		}
		for source, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "s3://bucket/cache is a URL") {
				t.Errorf("--%s, source %d: %v", f.Name, source, err)
			}
		}
	})
	if paths < 16 {
		t.Errorf("found only %d path settings", paths)
	}
	a := newAPI(t, nil)
	wantError(t, a.do("POST", "/api/storage/backup", `{"path":"s3://bucket/cache"}`), 400, "invalid", "")
}

// The flags refuse what the file cannot know to be wrong.
func TestBadConfigFile(t *testing.T) {
	for text, want := range map[string]string{
		"```yaml\nserver: {}\n```\n":                          ":1: the line is a Markdown fence",
		"server:\n  listen_port:\u00a081\n":                   "a no-break space",
		"server:\n  listen_port: 70000\n":                     "expected a port from 0 to 65535",
		"cluster:\n  seed_nodes: [node2]\n  insecure: true\n": `invalid seed "node2"`,
		"server:\n  listen_address: 127.0.0.1:8341\n":         "set the port with --port (server.listen_port)",
	} {
		_, err := parseConfig([]string{"--config", configIn(t, text)}, environment())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q:\n got  %v\n want %s", text, err, want)
		}
		if err != nil && strings.Contains(err.Error(), "--auth=false") {
			t.Errorf("%q: a mistake is answered with dangerous advice: %v", text, err)
		}
	}
}

// Each key of the file has a flag, and each flag has a key unless it is for one start only.
func TestKeysAndFlagsBelongTogether(t *testing.T) {
	fs := flags(new(config))
	hasKey := map[string]bool{}
	for section, all := range configfile.Settings() {
		for name, s := range all {
			if s.Flag != "" && fs.Lookup(s.Flag) == nil {
				t.Errorf("%s.%s sets --%s, which there is not", section, name, s.Flag)
			}
			hasKey[s.Flag] = true
		}
	}
	once := []string{"config", "check", "default", "restore", "restore-roles", "restore-to", "restore-lineage", "restore-unencrypted", "restore-drop-request-ids", "recover", "accept-lost"}
	fs.VisitAll(func(f *flag.Flag) {
		if !hasKey[f.Name] && !slices.Contains(once, f.Name) {
			t.Errorf("a file cannot set --%s", f.Name)
		}
	})
}

func TestCheckSaysWhereSettingsComeFrom(t *testing.T) {
	var cfg config
	file := configIn(t, "server: {listen_port: 8088}\n")
	from, err := cfg.parse([]string{"--check", "--config", file, "--shards", "6"}, environment("CACHE_NODE_ID", "n1"))
	if err != nil {
		t.Fatal(err)
	}
	text := strings.Join(strings.Fields(from.String()), " ")
	for _, want := range []string{"--port 8088 " + file, "--shards 6 flag", "--node-id n1 CACHE_NODE_ID", "--metrics-port 9090 default"} {
		if !strings.Contains(text, want) {
			t.Errorf("no %q in\n%s", want, from.String())
		}
	}
}

// A setting that can be read but is out of range is reported with where it was set.
func TestSettingsOutOfRangeHaveALine(t *testing.T) {
	file := configIn(t, "server:\n  listen_port: 8080\n  max_connections: 0\nstorage:\n  memtable_size_mb: 99999999\n")
	_, err := parseConfig([]string{"--config", file, "--log-files", "0"}, environment("CACHE_LOG_MAX_MB", "0"))
	if err == nil {
		t.Fatal("the settings are taken")
	}
	for _, want := range []string{
		file + ":3: server.max_connections: --max-connections is 0", file + ":5: storage.memtable_size_mb: --memtable-mb is 99999999",
		"CACHE_LOG_MAX_MB: --log-max-mb is 0", "\n--log-files is 0",
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v\nhas no %q", err, want)
		}
	}
}

// Certificates that the server may not look at are not missing: new ones would not help, and the error of reading them says what does.
func TestCertificatesOutOfReachAreNotMissing(t *testing.T) {
	file := configIn(t, `{server: {listen_address: 10.0.0.1}, cluster: {node_id: node1, seed_nodes: ["node2:8080"]}}`)
	certs := filepath.Join(filepath.Dir(file), "certs")
	if err := os.Symlink("certs", certs); err != nil { // a loop, which stops root too, as a mode does not
		t.Skipf("this system makes no symbolic links: %v", err)
	}
	cfg, err := parseConfig([]string{"--config", file, "--auth"}, environment())
	if want := filepath.Join(certs, "node1.pem"); err != nil || cfg.cluster.tls.cert != want || cfg.apiCert != want {
		t.Errorf("the certificates are %q and %q, want %q; error: %v", cfg.cluster.tls.cert, cfg.apiCert, want, err)
	}
}

// Each of the key files is meant from where the file is, as for a rotation.
func TestKeyFilesAreRelativeToTheFile(t *testing.T) {
	elsewhere := filepath.Join(t.TempDir(), "old.key")
	for value, want := range map[string][]string{
		`"new.key, old.key"`:          {"DIR/new.key", "DIR/old.key"},
		`[new.key, old.key]`:          {"DIR/new.key", "DIR/old.key"},
		`",old.key"`:                  {"", "DIR/old.key"},
		`'new.key,` + elsewhere + `'`: {"DIR/new.key", elsewhere},
	} {
		file := configIn(t, `{security: {key_file: `+value+`}}`)
		cfg, err := parseConfig([]string{"--config", file}, environment())
		if want := strings.ReplaceAll(strings.Join(want, ","), "DIR/", filepath.Dir(file)+string(filepath.Separator)); err != nil || cfg.keyFile != want {
			t.Errorf("%s: %q, want %q; error: %v", value, cfg.keyFile, want, err)
		}
	}
}

// A variable that is not set, in a template or on a command line, turns no safeguard off.
func TestVariableThatIsNotSet(t *testing.T) {
	file := configIn(t, "security: {key_file: master.key, audit_directory: audit}\n")
	for name, text := range map[string]string{
		"CACHE_SEEDS": "cluster: {seed_nodes: [\"a:8080\"]}\n", "CACHE_AUDIT_KEY_SECRET": "security: {audit_directory: audit, audit_key_secret: secret}\n",
	} {
		if _, err := parseConfig([]string{"--config", configIn(t, text)}, environment(name, "")); err == nil || !strings.Contains(err.Error(), name+" is empty") {
			t.Errorf("an empty %s: %v", name, err)
		}
	}
	for _, name := range []string{"CACHE_KEY_FILE", "CACHE_AUDIT_DIR"} {
		if _, err := parseConfig([]string{"--config", file}, environment(name, "")); err == nil || !strings.Contains(err.Error(), name+" is empty") {
			t.Errorf("an empty %s: %v", name, err)
		}
		if _, err := parseConfig(nil, environment(name, "")); err != nil {
			t.Errorf("an empty %s without a file: %v", name, err)
		}
	}
	if cfg, err := parseConfig([]string{"--config", file, "--key-file="}, environment()); err != nil || cfg.keyFile != "" {
		t.Errorf("an empty flag: %q, %v", cfg.keyFile, err)
	}
	for _, name := range []string{"--audit-dir", "--key-file", "--zone"} {
		if _, err := parseConfig([]string{name, "--auth"}, environment()); err == nil || !strings.Contains(err.Error(), name+" has no value") {
			t.Errorf("%s --auth: %v", name, err)
		}
	}
}
