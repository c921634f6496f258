package main

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// controlPlane is a namespace with one layout. It has no kubelet, so the test makes pods ready, and they never finish terminating.
type controlPlane struct {
	*kubetest.Namespace
	t         *testing.T
	addresses int
}

func TestManifestsOnTheControlPlane(t *testing.T) {
	testkit.RowOnly(t)
	api := kubetest.Start(t)
	api.StartScheduler()
	install := func(t *testing.T, text string) *controlPlane {
		c := &controlPlane{Namespace: kubetest.NewNamespace(t, api, 3), t: t}
		const beforePool = "      automountServiceAccountToken:"
		pinned := strings.ReplaceAll(text, beforePool, "      nodeSelector: {pool: "+c.Name+"}\n"+beforePool)
		c.Apply(pinned, "--validate=strict", "--warnings-as-errors")
		return c
	}
	t.Run("volumes", func(t *testing.T) { checkVolumes(install(t, manifest(t, onVolumes))) })
	t.Run("rollout", func(t *testing.T) { checkRolloutOfData(install(t, manifest(t, onVolumes)), 0) })
	t.Run("rolling", func(t *testing.T) { // shows that the check can fail
		checkRolloutOfData(install(t, strings.Replace(manifest(t, onVolumes), "{type: OnDelete}", "{type: RollingUpdate}", 1)), 1)
	})
	t.Run("transient", func(t *testing.T) { checkTransientPods(install(t, manifest(t, onTransientPods))) })
}

func checkVolumes(c *controlPlane) {
	c.awaitPods("payments-data", "3 placed on 3 machines, 0 pending, 0 terminating")
	c.start("payments-data", "False")
	c.awaitPeers(3) // before any is ready
	c.start("payments-data", "True")
	c.checkBudget("payments-data")

	c.awaitPods("payments", "3 placed on 3 machines, 0 pending, 0 terminating")
	c.start("payments", "True")
	c.Kubectl("rollout", "restart", "deployment/payments")
	c.awaitPods("payments", "4 placed on 3 machines, 0 pending, 0 terminating")
	c.start("payments", "True")
	c.awaitPods("payments", "4 placed on 3 machines, 0 pending, 1 terminating")
}

// checkRolloutOfData changes the image while the first pod with data is not ready, and counts the pods that Kubernetes then deletes.
func checkRolloutOfData(c *controlPlane, deleted int) {
	c.awaitPods("payments-data", "3 placed on 3 machines, 0 pending, 0 terminating")
	c.start("payments-data", "True")
	c.Kubectl("patch", "pod", "payments-data-0", "--subresource=status", "--type=merge", "--patch", `{"status": {"conditions": [{"type": "Ready", "status": "False"}]}}`)
	awaitStatus := func(template, want string) {
		c.Await("statefulsets", template, want, func(words []string) string { return strings.Join(words, " ") })
	}
	awaitStatus("{.status.readyReplicas}", "2")
	c.Kubectl("set", "image", "statefulset/payments-data", "payments=payments:2")
	awaitStatus("{.status.observedGeneration}", "2") // the controller writes that after it has acted
	c.awaitPods("payments-data", fmt.Sprintf("%d placed on %[1]d machines, 0 pending, %d terminating", 3-deleted, deleted))
}

func checkTransientPods(c *controlPlane) {
	c.awaitPods("payments", "3 placed on 3 machines, 0 pending, 0 terminating")
	c.start("payments", "False")
	c.awaitPeers(3)
	c.start("payments", "True")

	// A rollout waits for a spare machine, and then for a ready successor. The terminating pod keeps its machine and its DNS record.
	c.Kubectl("rollout", "restart", "deployment/payments")
	c.awaitPods("payments", "3 placed on 3 machines, 1 pending, 0 terminating")
	c.AddMachines(1)
	c.awaitPods("payments", "4 placed on 4 machines, 0 pending, 0 terminating")
	c.start("payments", "True")
	c.awaitPods("payments", "3 placed on 3 machines, 1 pending, 1 terminating")
	c.awaitPeers(4)
	c.checkBudget("payments")
}

// awaitPods waits for the numbers of an application's pods.
func (c *controlPlane) awaitPods(app, want string) {
	c.t.Helper()
	c.Await("pods", "{.metadata.labels.app},{.spec.nodeName},{.metadata.deletionTimestamp}", want, func(pods []string) string {
		placed, pending, terminating, machines := 0, 0, 0, map[string]bool{}
		for _, pod := range pods {
			switch fields := strings.Split(pod, ","); {
			case fields[0] != app:
			case fields[2] != "":
				terminating++
			case fields[1] == "":
				pending++
			default:
				placed++
				machines[fields[1]] = true
			}
		}
		return fmt.Sprintf("%d placed on %d machines, %d pending, %d terminating", placed, len(machines), pending, terminating)
	})
}

// placed returns the pods of an application that have a machine, and are not terminating.
func (c *controlPlane) placed(app string) []string {
	const names = `--output=go-template={{range .items}}{{if not .metadata.deletionTimestamp}}{{.metadata.name}} {{end}}{{end}}`
	return strings.Fields(c.Kubectl("get", "pods", "--selector=app="+app, "--field-selector=spec.nodeName!=", names))
}

// start reports, as a kubelet would, that the placed pods are running. ready is "True" or "False".
func (c *controlPlane) start(app, ready string) {
	const status = `{"status": {"phase": "Running", "podIP": %q, "podIPs": [{"ip": %[1]q}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": "2020-01-01T00:00:00Z"}]}}`
	for _, pod := range c.placed(app) {
		c.addresses++
		c.Kubectl("patch", "pod", pod, "--subresource=status", "--type=merge", "--patch", fmt.Sprintf(status, fmt.Sprint("198.18.0.", c.addresses), ready))
	}
}

// awaitPeers waits until the name of the headless Service would resolve to so many addresses.
func (c *controlPlane) awaitPeers(want int) {
	c.t.Helper()
	const template = "{.metadata.generateName}:{.endpoints[*].conditions.ready}"
	c.Await("endpointslices", template, fmt.Sprint(want), func(words []string) string {
		_, peers, _ := strings.Cut(strings.Join(words, " "), "payments-peers-:")
		peers, _, _ = strings.Cut(peers, "payments-")
		return fmt.Sprint(strings.Count(peers, "true"))
	})
}

// checkBudget evicts one of three ready pods, and requires that the next eviction is refused.
func (c *controlPlane) checkBudget(app string) {
	c.t.Helper()
	c.Await("poddisruptionbudgets", "{.metadata.name}={.status.disruptionsAllowed}", "true", func(budgets []string) string {
		return fmt.Sprint(slices.Contains(budgets, app+"=1"))
	})
	for i, pod := range c.placed(app)[:2] {
		evict := c.Command("kubectl", "create", "--filename=-", fmt.Sprintf("--raw=/api/v1/namespaces/%s/pods/%s/eviction", c.Name, pod))
		evict.Stdin = strings.NewReader(fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, pod))
		out, err := evict.CombinedOutput()
		if refused := strings.Contains(string(out), "disruption budget"); refused != (i == 1) || (err != nil) != refused {
			c.t.Errorf("eviction %d: %v, %s", i+1, err, out)
		}
	}
}
