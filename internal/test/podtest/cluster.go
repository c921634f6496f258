package podtest

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	// controlInterval is how fast the controller reacts.
	controlInterval = 100 * time.Millisecond
	// firstMachines are three for the pods and a spare one. More are added if anti-affinity requires it.
	firstMachines = 4
	// noMachine is Cluster.cordoned while no machine is drained.
	noMachine = -1
	// logLines is how much of each pod's log a failed test shows.
	logLines = 25
)

// Cluster is a Kubernetes cluster. Only the test's goroutine may call its methods, except for Endpoints.
type Cluster struct {
	// MayDelete is how the operator asks whether a pod can be stopped. RollOut needs it for a StatefulSet with the strategy OnDelete.
	MayDelete func(pod string) bool

	t       *testing.T
	ctx     context.Context // ends with the test
	dir     string
	secrets map[string]string // directories, by name
	ports   map[int]string    // stand-ins, by container port
	running sync.WaitGroup    // the controller and the pods

	mu        sync.Mutex
	names     *names
	workloads []*workload
	services  []object
	budgets   []object
	machines  int
	cordoned  int
	addresses int // that were given to pods
}

// Start applies a manifest, whose containers all run binary, and waits until all pods are available. secrets has a directory for
// each secret that they mount. Where mount namespaces are not available, it skips the test, or fails it in CI.
func Start(t *testing.T, manifest, binary string, secrets map[string]string) *Cluster {
	t.Helper()
	ctx, stop := context.WithCancel(context.Background())
	c := &Cluster{t: t, ctx: ctx, dir: t.TempDir(), secrets: secrets, ports: map[int]string{}, machines: firstMachines, cordoned: noMachine}
	t.Cleanup(func() {
		stop()
		c.running.Wait()
		if t.Failed() {
			c.showLogs()
		}
	})
	var err error
	if c.names, err = newNames(c.dir); err != nil && os.Getenv("CI") == "true" {
		t.Fatal(err)
	} else if err != nil {
		testkit.Missing(t, "%v", err)
	}
	for _, o := range c.parse(manifest) {
		for _, container := range o.Spec.Template.Spec.Containers {
			for _, port := range container.Ports {
				c.ports[port.Number] = strconv.Itoa(testkit.Ports(t, 1)[0])
			}
		}
	}
	c.running.Go(c.control)
	c.RollOut(manifest, binary)
	return c
}

func (c *Cluster) parse(manifest string) []object {
	c.t.Helper()
	objects, err := parseManifest(manifest)
	if err != nil {
		c.t.Fatal(err)
	}
	return objects
}

func (c *Cluster) locked(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
}

// control is the controller manager and the name server.
func (c *Cluster) control() {
	for backoff.Sleep(c.ctx, controlInterval) {
		c.locked(func() {
			var hosts strings.Builder
			for _, w := range c.workloads {
				w.reconcile()
			}
			for _, service := range c.services {
				for _, p := range c.podsOf(service) {
					fmt.Fprintln(&hosts, p.ip, service.Metadata.Name)
				}
			}
			if err := c.names.publish(hosts.String()); err != nil {
				c.t.Error(err)
			}
		})
	}
}

// podsOf returns the endpoints of a Service. REQUIRES: c.mu is held.
func (c *Cluster) podsOf(service object) (pods []*pod) {
	for _, w := range c.workloads {
		if service.Spec.Selector.selects(w) {
			pods = append(pods, w.selectPods(func(p *pod) bool { return service.Spec.PublishNotReadyAddresses || p.isReady() })...)
		}
	}
	return pods
}

// Endpoints returns the addresses of a Service's pods, for the container port with a name.
func (c *Cluster) Endpoints(service, port string) (addresses []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.services {
		if s.Metadata.Name != service {
			continue
		}
		for _, p := range c.podsOf(s) {
			addresses = append(addresses, p.address(port))
		}
	}
	return addresses
}

// startPod schedules and runs a new pod, with an address that no other has had. REQUIRES: c.mu is held.
func (c *Cluster) startPod(w *workload, name string) *pod {
	const perSubnet = 250
	ip := fmt.Sprintf("127.1.%d.%d", c.addresses/perSubnet, 1+c.addresses%perSubnet)
	c.addresses++
	p := &pod{owner: w, template: w.template, name: name, ip: ip, machine: w.schedule()}
	p.life, p.kill = context.WithCancel(c.ctx)
	p.deletion, p.delete = context.WithCancel(p.life)
	c.running.Go(func() {
		if err := p.run(); err != nil {
			c.t.Errorf("pod %s: %v", name, err)
		}
		p.kill()
		c.locked(func() { p.gone = true })
	})
	return p
}

// showLogs logs the end of what each pod has written.
func (c *Cluster) showLogs() {
	files, _ := filepath.Glob(filepath.Join(c.dir, "*.log")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		lines := strings.Split(string(text), "\n")
		c.t.Logf("%s, error %v:\n%s", filepath.Base(file), err, strings.Join(lines[max(0, len(lines)-logLines):], "\n"))
	}
}
