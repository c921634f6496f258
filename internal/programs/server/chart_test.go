package server

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	chartDir   = "../../../examples/deploy/chart"
	allValues  = "--values=testdata/chart-values.yaml"
	threeZones = `--set-json=zones=[{"name":"a","replicas":1},{"name":"b","replicas":1},{"name":"c","replicas":1}]`
)

// offlineHelm prepares a command that knows no cluster.
func offlineHelm(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	cmd := exec.Command(kubetest.Program(t, "helm"), args...)
	cmd.Env = []string{"HOME=" + t.TempDir()}
	return cmd
}

func renderChart(t *testing.T, args ...string) string {
	t.Helper()
	return commandSucceeds(t, offlineHelm(t, append([]string{"template", "cache", chartDir, "--namespace=bank"}, args...)...))
}

func commandSucceeds(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

func commandFails(t *testing.T, cmd *exec.Cmd, want string) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err == nil || !strings.Contains(string(out), want) {
		t.Errorf("%s: %v, want an error with %q\n%s", cmd, err, want, out)
	}
}

func TestChartGeneratesTheManifests(t *testing.T) {
	testkit.RowOnly(t)
	const bootstrap = "--show-only=templates/bootstrap.yaml"
	recovery := renderChart(t, bootstrap, "--set=bootstrap.renderClaim=true,bootstrap.recover=cache-2")
	for name, text := range map[string]string{
		"kubernetes.yaml": "# A three-node cluster.\n" + renderChart(t),
		"restore.yaml":    "# Restores @SOURCE@ into a new volume for cache-0.\n" + renderChart(t, bootstrap, "--set=bootstrap.renderClaim=true,bootstrap.restore=@SOURCE@"),
		"recover.yaml": "# Recovers the data of the pod @LEFT@ into a new volume for the pod @LOST@.\n" +
			strings.NewReplacer("cache-2", "@LEFT@", "cache-0", "@LOST@").Replace(recovery),
	} {
		const header = "# Generated from the chart by make manifests. See README.md for the secrets and procedures.\n"
		text = header + strings.TrimSpace(text) + "\n"
		if testkit.Updating() {
			if err := os.WriteFile("../../../examples/deploy/"+name, []byte(text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if deployed(t, name) != text {
			t.Errorf("examples/deploy/%s differs from the chart; run make manifests", name)
		}
	}
}

func TestChartValues(t *testing.T) {
	testkit.RowOnly(t)
	commandSucceeds(t, offlineHelm(t, "lint", "--strict", chartDir))
	commandSucceeds(t, offlineHelm(t, "lint", "--strict", chartDir, allValues))
	text := renderChart(t, allValues)
	var zones string
	for _, p := range statefulPods(t, text) {
		cfg := takes(t, p.name, p.Containers[0].Args)
		zones += cfg.cluster.zone
		if cfg.cluster.zone != p.NodeSelector["topology.kubernetes.io/zone"] || cfg.cluster.expect != 5 || cfg.blockCacheMB != 512 {
			t.Errorf("%s runs on %v with %q", p.name, p.NodeSelector, p.Containers[0].Args)
		}
		names := parseObjects(t, text)["Certificate/"+p.name].Spec.DNSNames
		for _, name := range []string{cfg.advertise, cfg.redis.advertise, "localhost", "cache.bank.svc", "cache.bank.svc.cluster.local"} {
			if !slices.Contains(names, name) {
				t.Errorf("the certificate of %s lacks %s: %q", p.name, name, names)
			}
		}
	}
	if zones != "aabbc" {
		t.Errorf("the pods are in the zones %q", zones)
	}
	for _, mode := range []string{"restore=/backups/monday", "recover=cache-a-1", "standby=true"} {
		text := strings.ReplaceAll(renderChart(t, allValues, "--set=bootstrap."+mode), "$(POD_NAMESPACE)", "bank")
		first := parseObjects(t, text)["Pod/cache-first"].Spec
		startable := func(p pod) bool { return p.PriorityClassName != "cache-waits-for-bootstrap" }
		if len(first.Containers) != 1 || slices.ContainsFunc(statefulPods(t, text), startable) {
			t.Errorf("%s: the bootstrap pod must run alone", mode)
		}
		for _, c := range slices.Concat(first.InitContainers, first.Containers) {
			takes(t, mode, c.Args)
		}
	}
	for value, want := range map[string]string{
		"goMemoryLimit=2G": "goMemoryLimit",
		"enabled=false":    "stopped: true",
		"identities.oidc[0].token_file=/var/run/secrets/kubernetes.io/serviceaccount/token": "serviceAccount.mountToken",
		"replicaCount=5":      "replicaCount",
		"leaderZones={d}":     "leaderZones lists d",
		"zones[0].replicas=0": "at least 3",
		"zones[0].name=b,zones[0].replicas=2,zones[2].replicas=2": "listed twice",
		"bootstrap.recover=cache-c-0":                             "in the zone of cache-c-0",
		"bootstrap.standby=true,bootstrap.restore=x":              "only one of",
	} {
		commandFails(t, offlineHelm(t, "template", "cache", chartDir, threeZones, "--set="+value), want)
	}
}

func TestChartDerivesTheGoMemoryLimit(t *testing.T) {
	testkit.RowOnly(t)
	for value, want := range map[string]string{
		"enabled=true": "1638MiB", "resources.limits.memory=512Mi": "409MiB", "resources.limits.memory=1.5Gi": "1228MiB", "resources.limits.memory=4G": "3051MiB",
		"resources.limits.memory=1073741824": "819MiB", "resources.limits=null": "", "goMemoryLimit=1600Mi": "1600MiB", "goMemoryLimit=1GiB": "1GiB",
	} {
		got := ""
		for _, variable := range statefulPods(t, renderChart(t, "--set="+value))[0].Containers[0].Env {
			if variable.Name == "GOMEMLIMIT" {
				got = variable.Value
			}
		}
		if got != want {
			t.Errorf("%s: GOMEMLIMIT is %q, want %q", value, got, want)
		}
	}
}

// certManagerKind registers a kind of cert-manager, without its schema.
const certManagerKind = `---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: %[1]s.cert-manager.io}
spec:
  group: cert-manager.io
  scope: Namespaced
  names: {plural: %[1]s, kind: %[2]s}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}]
`

func TestChartWithTheAPIServer(t *testing.T) {
	testkit.RowOnly(t)
	api := kubetest.Start(t)
	apply := func(text string, args ...string) {
		t.Helper()
		cmd := api.Command("kubectl", append([]string{"apply", "--validate=strict", "--warnings-as-errors", "--filename=-"}, args...)...)
		cmd.Stdin = strings.NewReader(text)
		commandSucceeds(t, cmd)
	}
	apply(fmt.Sprintf(certManagerKind, "issuers", "Issuer") + fmt.Sprintf(certManagerKind, "certificates", "Certificate") +
		fmt.Sprintf(kubetest.RestrictedNamespace, "plain") + fmt.Sprintf(kubetest.RestrictedNamespace, "bank"))

	placeholders := strings.NewReplacer("@SOURCE@", documentedArchive, "@LEFT@", "cache-2", "@LOST@", "cache-0")
	for _, name := range []string{"kubernetes.yaml", "restore.yaml", "recover.yaml"} {
		apply(placeholders.Replace(deployed(t, name)), "--namespace=plain", "--dry-run=server")
	}

	// The chart takes over the manifests of 0.2.0.
	commandSucceeds(t, api.Command("kubectl", "apply", "--namespace=plain", "--filename=testdata/kubernetes-0.2.0.yaml"))
	commandSucceeds(t, api.Command("helm", "upgrade", "--install", "--namespace=plain", "cache", chartDir, "--take-ownership", "--force-conflicts",
		"--set=backups.claim=cache-backups,storage.auditSize="))

	apply(renderChart(t, allValues, "--set=bootstrap.recover=cache-a-1"), "--namespace=bank", "--dry-run=server")
	upgrade := func(chart string, args ...string) *exec.Cmd {
		return api.Command("helm", append([]string{"upgrade", "--install", "--reset-values", "--namespace=bank", "cache", chart}, args...)...)
	}
	notes := commandSucceeds(t, upgrade(chartDir, threeZones, "--set=storage.size=1Ti,storage.className=fast,bootstrap.renderClaim=true,bootstrap.restore="+documentedArchive))
	if !strings.Contains(notes, ",cache.bank.svc,") {
		t.Errorf("the command for the certificates lacks the name of the Service:\n%s", notes)
	}

	// Neither a new version nor any option changes an immutable field, and the restored volume stays.
	dir := t.TempDir()
	commandSucceeds(t, offlineHelm(t, "package", chartDir, "--version=9.0.0", "--app-version=9.0.0", "--destination="+dir))
	commandSucceeds(t, upgrade(filepath.Join(dir, "cache-server-9.0.0.tgz"), allValues))
	left := commandSucceeds(t, api.Command("kubectl", "get", "--namespace=bank", "pods,pvc,statefulsets",
		"--output=jsonpath={range .items[*]}{.metadata.name}:{.metadata.deletionTimestamp}{.spec.replicas} {end}"))
	if want := "data-cache-a-0: cache-a:2 cache-b:2 cache-c:1 "; left != want {
		t.Errorf("after the upgrade: %q, want %q", left, want)
	}
	commandFails(t, upgrade(chartDir), "would delete the StatefulSet cache-a") // the values were forgotten
}

// TestChartWithTwoSites runs the chart's pods as processes: a primary in three zones, which is later restored from a
// full backup, and its standby.
func TestChartWithTwoSites(t *testing.T) {
	testkit.RowOnly(t)
	bootstrapPod := func(args ...string) pod { return parseObjects(t, renderChart(t, args...))["Pod/cache-first"].Spec.pod }
	const values = "--set=leaderZones={b,a},backups.claim=backups"
	primary := newKubelet(t, renderChart(t, threeZones, values))
	primary.start()
	primary.await(0, "/api/cluster/settings", "the leader zones", func(body string) bool {
		return strings.Contains(strings.Join(strings.Fields(body), ""), `"leader_zones":["b","a"]`)
	})
	primary.do(http.MethodPut, "/api/kv/account/ann", "100")
	primary.do(http.MethodPost, "/api/storage/backup", `{"path": "monday", "roles": true}`)
	primary.awaitArchived()

	follow := "--set=standby.reads=true,standby.source=" + primary.archive()
	standby := newKubelet(t, renderChart(t, follow))
	key, err := os.ReadFile(filepath.Join(primary.Dir, "cache-key", "master.key"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(standby.Dir, "cache-key", "master.key"), key, 0o600); err != nil {
		t.Fatal(err)
	}
	standby.bootstrap(bootstrapPod(follow, "--set=bootstrap.standby=true"))
	primary.do(http.MethodPut, "/api/kv/account/ann", "70")
	standby.awaitBalance("70")
	standby.stop()

	primary.stop()
	primary.deleteClaims("data-cache-a-0", "data-cache-b-0", "data-cache-c-0")
	primary.bootstrap(bootstrapPod(threeZones, values, "--set=bootstrap.restore=/backups/monday"))
	primary.awaitBalance("100")
}
