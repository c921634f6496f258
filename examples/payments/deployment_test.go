package main

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/podtest"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

const (
	onVolumes       = "on-volumes.yaml"
	onTransientPods = "on-transient-pods.yaml"
)

func manifest(t *testing.T, layout string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("deploy", layout))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// secrets returns the secret that README.md creates. Its certificate lists no address of a pod.
func secrets(t *testing.T) map[string]string {
	t.Helper()
	dir := t.TempDir()
	ca, err := security.NewDevCA(dir, "default")
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.IssueShared("payments-peers", "payments-peers")
	in := func(name string) string { return filepath.Join(dir, name) }
	if err := errors.Join(err, os.Link(files.CertFile, in("tls.crt")), os.Link(files.KeyFile, in("tls.key")), os.Link(files.CAFile, in("ca.crt"))); err != nil {
		t.Fatal(err)
	}
	return map[string]string{"payments-peers": dir}
}

func TestPaymentsOnVolumes(t *testing.T) {
	testkit.RowOnly(t)
	testOperations(t, onVolumes, "payments-data", 3)
}

func TestPaymentsOnTransientPods(t *testing.T) {
	testkit.RowOnly(t)
	testOperations(t, onTransientPods, "payments", 0)
}

// askBeforeDeletions makes the rollout of a StatefulSet ask the service whether each pod can stop.
func askBeforeDeletions(k *podtest.Cluster, l *load) {
	k.MayDelete = func(pod string) bool {
		for _, address := range k.Endpoints("payments", "probes") {
			if status, _, _ := get("/can-stop/"+pod).send(l.client, address); status != 0 {
				return status == http.StatusOK
			}
		}
		return false
	}
}

// testOperations does to a layout what Kubernetes does, without an operator's command. dataWorkload holds the replicas.
func testOperations(t *testing.T, layout, dataWorkload string, withoutReplicas int) {
	text, binary := manifest(t, layout), servertest.Binary(t, "payments")
	if layout == onTransientPods { // so that the test passes on a disk that is fuller than a kubelet allows
		text = withArguments(text, "--transient", "--disk-reserve=1073741824")
	}
	k := podtest.Start(t, text, binary, secrets(t))
	l := startLoad(t, func() []string { return k.Endpoints("payments", "api") })
	askBeforeDeletions(k, l)
	l.during("rollout", func() { k.RollOut(text, binary) })
	l.during("evictions", k.DrainMachines)
	k.AwaitTermination()
	l.during("crash and rollout", func() {
		k.CrashMachine(dataWorkload)
		k.RollOut(text, binary)
	})
	l.during("scaling to 12", func() { k.Scale("payments", 12) })
	l.during("scaling to 3", func() {
		k.Scale("payments", 3)
		k.AwaitTermination()
	})
	if layout == onVolumes {
		l.during("crash of all pods with data", func() { k.CrashAll("payments-data") })
		l.during("crash of all pods without replicas", func() { k.CrashAll("payments") })
	}
	l.finish()
	awaitNormal(k, l, withoutReplicas)
}

// aboutMembers finds the series of members, replicas and alerts that are not zero.
var aboutMembers = regexp.MustCompile(`(?m)^cache_(nodes\w*|under_replicated_shards|alert_active)\{(.*)\} ([1-9]\d*)$`)

// awaitNormal waits until the pods with the data know three active nodes and the peers without replicas, and miss nothing.
func awaitNormal(k *podtest.Cluster, l *load, withoutReplicas int) {
	want := map[string]string{`nodes state="active"`: "3"}
	if withoutReplicas > 0 {
		want["nodes_without_replicas "] = fmt.Sprint(withoutReplicas)
	}
	for _, address := range k.Endpoints("payments-peers", "probes") {
		var got map[string]string
		for began := time.Now(); !maps.Equal(got, want); time.Sleep(time.Second) {
			if time.Since(began) > time.Minute {
				l.t.Fatalf("%s reports %v, want %v", address, got, want)
			}
			_, metrics, _ := get("/metrics").send(l.client, address)
			got = membersIn(metrics)
		}
	}
}

// membersIn returns those series, without the label of the node, and without the alerts that depend on the speed of the machine.
func membersIn(metrics string) map[string]string {
	series := map[string]string{}
	for _, match := range aboutMembers.FindAllStringSubmatch(metrics, -1) {
		name, labels := match[1], regexp.MustCompile(`node="[^"]*",?`).ReplaceAllString(match[2], "")
		if ofSpeed := strings.Contains(labels, "slow") || strings.Contains(labels, "unusual"); !ofSpeed {
			series[name+" "+labels] = match[3]
		}
	}
	return series
}
