package server

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// namespace is a part of a real control plane, for the chart.
type namespace struct {
	*kubetest.Namespace
	t *testing.T
}

func (n *namespace) deploy(chart, values string) *exec.Cmd {
	return n.Command("helm", "upgrade", "--install", "--reset-values", "cache", chart, "--set=nodeSelector.pool="+n.Name+","+values)
}

func (n *namespace) awaitNames(kind, want string) {
	n.t.Helper()
	n.Await(kind, "{.metadata.name}{.metadata.deletionTimestamp}", want, func(names []string) string { return strings.Join(names, " ") })
}

// awaitPlacement waits for a number of pods that the scheduler has placed, on so many machines, and of others that it cannot place.
func (n *namespace) awaitPlacement(placed, machines, pending int) {
	n.t.Helper()
	const format = "%d pods on %d machines, %d pending"
	n.Await("pods", "{.spec.nodeName}{.status.conditions[0].reason}", fmt.Sprintf(format, placed, machines, pending), func(all []string) string {
		names := slices.DeleteFunc(slices.Clone(all), func(word string) bool { return word == "Unschedulable" })
		return fmt.Sprintf(format, len(names), len(slices.Compact(slices.Sorted(slices.Values(names)))), len(all)-len(names))
	})
}

// deletePods does not wait for the kubelet.
func (n *namespace) deletePods(names ...string) {
	n.Kubectl(append([]string{"delete", "pod", "--force", "--ignore-not-found", "--wait=false"}, names...)...)
}

// claims returns the names and IDs of the claims.
func (n *namespace) claims(names ...string) string {
	return n.Kubectl(append([]string{"get", "pvc", "--output=custom-columns=:metadata.name,:metadata.uid,:metadata.deletionTimestamp"}, names...)...)
}

func TestChartWithTheScheduler(t *testing.T) {
	testkit.RowOnly(t)
	api := kubetest.Start(t)
	api.StartScheduler()
	for name, test := range map[string]func(n *namespace){
		"machines": testMachines, "trial": testTrial, "upgrade": testUpgradeFrom030,
		"prune": testPruneAfterRestore, "restore": testRestoreWithHelm, "certificate": testCACertificate,
	} {
		t.Run(name, func(t *testing.T) { test(&namespace{kubetest.NewNamespace(t, api, 1), t}) })
	}
}

func testMachines(n *namespace) {
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=3"))
	n.awaitPlacement(1, 1, 2)
	n.AddMachines(2)
	n.awaitPlacement(3, 3, 0)
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=5"))
	n.awaitPlacement(3, 3, 2)
	n.AddMachines(2)
	n.awaitPlacement(5, 5, 0)

	const refusal = "removing cache-3 and cache-4 together"
	commandFails(n.t, n.deploy(chartDir, "replicas=5,bootstrap.restore="+documentedArchive), "the pod cache-0 still exists")
	commandFails(n.t, n.deploy(chartDir, "replicas=3"), refusal)
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=4"))
	commandFails(n.t, n.deploy(chartDir, "replicas=3"), refusal)
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=4,stopped=true"))
	commandFails(n.t, n.deploy(chartDir, "replicas=3"), refusal)
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=3,drained={cache-3,cache-4}"))
	commandSucceeds(n.t, n.deploy(chartDir, "replicas=3"))
}

func testTrial(n *namespace) {
	commandSucceeds(n.t, n.deploy(chartDir, "allowSharedMachines=true"))
	n.awaitPlacement(3, 1, 0)
}

func testUpgradeFrom030(n *namespace) {
	manifest, err := os.ReadFile("testdata/kubernetes-0.3.0.yaml")
	pinned := strings.Replace(string(manifest), "      volumes:\n", "      nodeSelector: {pool: "+n.Name+"}\n      volumes:\n", 1)
	old := n.t.TempDir()
	files := fstest.MapFS{"Chart.yaml": {Data: []byte("{apiVersion: v2, name: cache-server, version: 0.3.0}")}, "templates/all.yaml": {Data: []byte(pinned)}}
	if err != nil || os.CopyFS(old, files) != nil {
		n.t.Fatal("cannot write the chart of 0.3.0: ", err)
	}
	commandSucceeds(n.t, n.deploy(old, "replicas=3"))
	n.awaitPlacement(3, 1, 0)
	before := n.claims()
	notes := commandSucceeds(n.t, n.deploy(chartDir, "replicas=3"))
	if !strings.Contains(notes, "share a machine with another: cache-1, cache-2.") || !strings.Contains(notes, "add machines until there are 3") {
		n.t.Errorf("the upgrade does not say what to do:\n%s", notes)
	}
	n.awaitPlacement(3, 1, 0)
	n.deletePods("cache-2")
	n.awaitPlacement(2, 1, 1)
	n.AddMachines(2)
	n.deletePods("cache-1")
	n.awaitPlacement(3, 3, 0)
	if after := n.claims(); after != before {
		n.t.Errorf("the claims were\n%s\nand are\n%s", before, after)
	}
}

// testPruneAfterRestore applies rendered manifests, as GitOps tools do.
func testPruneAfterRestore(n *namespace) {
	testRestore(n, func(values string) {
		n.Apply(renderChart(n.t, "--set=nodeSelector.pool="+n.Name+","+values), "--prune", "--all", "--wait=false",
			"--prune-allowlist=core/v1/PersistentVolumeClaim", "--prune-allowlist=core/v1/Pod")
	})
}

func testRestoreWithHelm(n *namespace) {
	testRestore(n, func(values string) { commandSucceeds(n.t, n.deploy(chartDir, values)) })
}

func testRestore(n *namespace, sync func(values string)) {
	n.AddMachines(2)
	sync("bootstrap.pod=cache-1,bootstrap.restore=" + documentedArchive)
	n.awaitNames("pvc", "audit-cache-1 data-cache-1")
	n.awaitPlacement(1, 1, 0)
	n.awaitNames("pods", "cache-first")
	restored := n.claims("data-cache-1")
	n.deletePods("cache-first")
	sync("replicas=3")
	n.awaitPlacement(3, 3, 0)
	n.awaitNames("pods", "cache-0 cache-1 cache-2")
	if now := n.claims("data-cache-1"); now != restored {
		n.t.Errorf("the restored claim was\n%s\nand is\n%s", restored, now)
	}
}

func testCACertificate(n *namespace) {
	n.Kubectl("create", "secret", "generic", "cache-0-tls", "--from-literal=ca.crt=public", "--from-literal=tls.key=private")
	blocks := codeBlocks(n.t, "../../../examples/deploy/README.md", "sh")
	block := blocks[slices.IndexFunc(blocks, func(text string) bool { return strings.Contains(text, "kubectl get secret") })]
	kubectl := n.Command("kubectl")
	shell := exec.Command("bash", "-ec", `kubectl() { "$0" --namespace=`+n.Name+` "$@"; }; `+block+"\ncat ca.pem", kubectl.Path)
	shell.Dir, shell.Env = n.t.TempDir(), append(kubectl.Env, "PATH="+os.Getenv("PATH"))
	if got := commandSucceeds(n.t, shell); got != "public" {
		n.t.Errorf("clients get %q", got)
	}
}
