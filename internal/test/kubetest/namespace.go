package kubetest

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// awaitTimeout is many times what the controllers take on a slow machine.
const awaitTimeout = 2 * time.Minute

// RestrictedNamespace, formatted with a name, warns of a workload, and rejects a pod, that violates the restricted Pod Security Standard.
const RestrictedNamespace = `---
apiVersion: v1
kind: Namespace
metadata: {name: %[1]s, labels: {pod-security.kubernetes.io/enforce: restricted, pod-security.kubernetes.io/warn: restricted}}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: default, namespace: %[1]s}
`

// machineManifest is a machine without a kubelet, in a pool.
const machineManifest = `---
apiVersion: v1
kind: Node
metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s, pool: %[2]s}}
status: {allocatable: {cpu: "64", memory: 256Gi, ephemeral-storage: 1Ti, pods: "100"}, conditions: [{type: Ready, status: "True"}]}
`

const volumeManifest = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: %s}
spec: {capacity: {storage: 20Gi}, accessModes: [ReadWriteOnce], hostPath: {path: /unused}}
`

// Namespace is a part of the control plane, with volumes and its own pool of machines. Their label pool is its name.
type Namespace struct {
	Name string

	t        *testing.T
	api      *Server
	machines int
}

// NewNamespace creates a restricted namespace that is named after the test.
func NewNamespace(t *testing.T, api *Server, machines int) *Namespace {
	n := &Namespace{t: t, api: api, Name: strings.ToLower(filepath.Base(t.Name()))}
	var text strings.Builder
	fmt.Fprintf(&text, RestrictedNamespace, n.Name)
	for i := range 12 {
		fmt.Fprintf(&text, volumeManifest, fmt.Sprint(n.Name, i))
	}
	n.Apply(text.String())
	n.AddMachines(machines)
	return n
}

// Command prepares kubectl or helm for the namespace.
func (n *Namespace) Command(program string, args ...string) *exec.Cmd {
	return n.api.Command(program, append([]string{"--namespace=" + n.Name}, args...)...)
}

// Kubectl runs kubectl, which must succeed, and returns its standard output.
func (n *Namespace) Kubectl(args ...string) string {
	n.t.Helper()
	return n.run("", args)
}

// Apply runs kubectl apply on a manifest.
func (n *Namespace) Apply(manifest string, args ...string) {
	n.t.Helper()
	n.run(manifest, append([]string{"apply", "--filename=-"}, args...))
}

func (n *Namespace) run(input string, args []string) string {
	n.t.Helper()
	var stderr strings.Builder
	cmd := n.Command("kubectl", args...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &stderr
	out, err := cmd.Output()
	if err != nil {
		n.t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

// AddMachines adds machines to the pool.
func (n *Namespace) AddMachines(count int) {
	for range count {
		n.machines++
		name := fmt.Sprint(n.Name, n.machines)
		n.Apply(fmt.Sprintf(machineManifest, name, n.Name))
		n.Kubectl("taint", "node", name, "node.kubernetes.io/not-ready-")
	}
}

// Await waits until a list of objects, printed with a JSONPath template and then summarized, is as wanted.
func (n *Namespace) Await(kind, template, want string, summarize func(words []string) string) {
	n.t.Helper()
	testkit.Eventually(n.t, awaitTimeout, kind+": "+want, func() bool {
		time.Sleep(300 * time.Millisecond) // each attempt is a process
		got := summarize(strings.Fields(n.Kubectl("get", kind, "--output=jsonpath={range .items[*]}"+template+" {end}")))
		n.t.Log(kind, got)
		return got == want
	})
}
