package main

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// object is the part of a Kubernetes object that the tests look at.
type object struct {
	Kind     string
	Metadata struct{ Name string }
	Spec     struct {
		pod                 `yaml:",inline"`
		ServiceName         string `yaml:"serviceName"`
		PodManagementPolicy string `yaml:"podManagementPolicy"`
		Template            struct{ Spec pod }
	}
}

type pod struct {
	SecurityContext map[string]any `yaml:"securityContext"`
	InitContainers  []container    `yaml:"initContainers"`
	Containers      []container
	Volumes         []volume
}

type volume struct {
	Name   string
	Secret struct {
		Name string `yaml:"secretName"`
	}
	Claim struct {
		Name string `yaml:"claimName"`
	} `yaml:"persistentVolumeClaim"`
}

type container struct {
	Args    []string
	Env     []struct{ Name, Value string }
	EnvFrom []struct {
		SecretRef struct{ Name string } `yaml:"secretRef"`
	} `yaml:"envFrom"`
	SecurityContext map[string]any `yaml:"securityContext"`
	VolumeMounts    []struct {
		Name      string
		MountPath string `yaml:"mountPath"`
	} `yaml:"volumeMounts"`
}

// manifest returns the objects of a file of examples/deploy by kind and name, as "Service/cache", after replacing pairs of texts.
func manifest(t *testing.T, name string, oldNew ...string) map[string]object {
	t.Helper()
	objects := map[string]object{}
	for dec := yaml.NewDecoder(strings.NewReader(strings.NewReplacer(oldNew...).Replace(deployed(t, name)))); ; {
		var o object
		if err := dec.Decode(&o); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatal(name, err)
		}
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
}

// member returns the pod of the StatefulSet with an ordinal, and the claim that Kubernetes makes for it.
func member(t *testing.T, ordinal int) pod {
	t.Helper()
	name := fmt.Sprint("cache-", ordinal)
	p, data := manifest(t, "kubernetes.yaml", "$(POD_NAME)", name)["StatefulSet/cache"].Spec.Template.Spec, volume{Name: "data"}
	data.Claim.Name = "data-" + name
	p.Volumes = append(p.Volumes, data)
	return p
}

func restoring(t *testing.T, source string) pod {
	return manifest(t, "restore.yaml", "@SOURCE@", source)["Pod/cache-first"].Spec.pod
}

func recovering(t *testing.T) pod {
	return manifest(t, "recover.yaml", "@LEFT@", "cache-2", "@LOST@", "cache-0")["Pod/cache-first"].Spec.pod
}

func TestKubernetesManifests(t *testing.T) {
	objects := manifest(t, "kubernetes.yaml")
	set := objects["StatefulSet/cache"].Spec
	if _, found := objects["Service/"+set.ServiceName]; !found || set.PodManagementPolicy != "Parallel" {
		t.Fatalf("%+v", objects)
	}
	usual := takes(t, "kubernetes.yaml", member(t, 0).Containers[0].Args)
	if seeds := flagvalue.List(usual.cluster.seeds); usual.cluster.expect != len(seeds) || !strings.HasPrefix(seeds[0], usual.advertise+":") || usual.listenAddress != "0.0.0.0" {
		t.Errorf("%d servers are expected, the seeds are %v and this one is at %s", usual.cluster.expect, seeds, usual.advertise)
	}
	for name, p := range map[string]pod{"kubernetes.yaml": member(t, 0), "restore.yaml": restoring(t, "/backups/monday"), "recover.yaml": recovering(t)} {
		for _, c := range slices.Concat(p.InitContainers, p.Containers) {
			// The standard "restricted" of Kubernetes refuses pods without these.
			for want, have := range map[string]any{
				"true": p.SecurityContext["runAsNonRoot"], "map[type:RuntimeDefault]": p.SecurityContext["seccompProfile"],
				"false": c.SecurityContext["allowPrivilegeEscalation"], "map[drop:[ALL]]": c.SecurityContext["capabilities"],
			} {
				if fmt.Sprint(have) != want {
					t.Errorf("%s: a pod may not start under the standard restricted: %v, want %s", name, have, want)
				}
			}
		}
		cfg := takes(t, name, p.Containers[0].Args)
		if cfg.advertise != usual.advertise || cfg.cluster.port != usual.cluster.port {
			t.Errorf("%s: the first node is at %s:%s", name, cfg.advertise, cfg.cluster.port)
		}
		for variable, want := range map[string]string{"CACHECTL_TOKEN_FILE": cfg.dataDir + "/admin.token", "CACHECTL_SERVER": "https://localhost:" + cfg.port.String()} {
			if !slices.Contains(p.Containers[0].Env, struct{ Name, Value string }{variable, want}) {
				t.Errorf("%s: cachectl in a pod needs %s=%s", name, variable, want)
			}
		}
	}
}

// TestKubernetesWorstDays takes the steps of examples/deploy/README.md with the arguments and volumes of the manifests: the cluster is
// restored from its archive, loses its majority, and is restored from a full backup.
func TestKubernetesWorstDays(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	k := newKubelet(t)
	k.scale(3)
	k.do(http.MethodPut, "/api/kv/account/ann", "100")
	k.do(http.MethodPost, "/api/storage/backup", `{"path": "monday", "roles": true}`)
	k.do(http.MethodPut, "/api/kv/account/ann", "70")
	written := time.Now()
	k.await(0, "/api/storage/archive", "the archive to have the last write", func(body string) bool {
		var status cache.ArchiveStatus
		return json.Unmarshal([]byte(body), &status) == nil && !status.LastBase.IsZero() && status.Time.After(written)
	})

	for _, day := range []struct {
		first   pod
		lost    []string
		balance string
	}{
		{restoring(t, k.archive()), []string{"data-cache-0", "data-cache-1", "data-cache-2"}, "70"},
		{recovering(t), []string{"data-cache-0", "data-cache-1"}, "70"},
		{restoring(t, "/backups/monday"), []string{"data-cache-0", "data-cache-1", "data-cache-2"}, "100"},
	} {
		k.scale(0)
		k.deleteClaims(day.lost...)
		k.run(0, day.first)
		k.await(0, "/readyz", "the first pod to be ready", always)
		k.scale(0)
		k.deleteClaims("data-cache-2")
		k.scale(3)
		for i := range 3 {
			k.await(i, "/api/kv/account/ann", "the balance "+day.balance, func(body string) bool { return body == day.balance })
		}
	}
}

// kubelet runs pods as processes on the loopback address. A claim or a secret is a directory with its name.
type kubelet struct {
	*servers // its ports are those of three APIs, and then those for the cluster
	api      http.RoundTripper
	running  []*servertest.Process
}

func newKubelet(t *testing.T) *kubelet {
	t.Helper()
	k := &kubelet{servers: newServers(t, 6)}
	certs, key := filepath.Join(k.dir, "cache-certs"), filepath.Join(k.dir, "cache-key")
	ca, err := security.NewDevCA(certs, "default")
	for i := 0; i < 3 && err == nil; i++ {
		_, err = ca.Issue(fmt.Sprint("cache-", i), "127.0.0.1")
	}
	root, readErr := os.ReadFile(filepath.Join(certs, "ca.pem"))
	if err := errors.Join(err, readErr, os.Mkdir(key, 0o700), cache.NewKeyFile(filepath.Join(key, "master.key"))); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	k.api, k.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}, k
	t.Cleanup(func() { k.scale(0) })
	return k
}

// RoundTrip sends a request with TLS, and with the token of the administrator if cache-0 has written it.
func (k *kubelet) RoundTrip(r *http.Request) (*http.Response, error) {
	token, _ := os.ReadFile(filepath.Join(k.dir, "data-cache-0", "cache", "admin.token"))
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return k.api.RoundTrip(r)
}

// do sends a request to cache-0 until it succeeds.
func (k *kubelet) do(method, path, body string) {
	k.t.Helper()
	testkit.Eventually(k.t, testTimeout, method+" "+path, func() bool {
		status, answer := fetch(k.t, k.client, method, k.url(0)+path, body)
		k.t.Log(path, status, answer)
		return status == http.StatusOK
	})
}

// scale ends all pods, and runs n pods of the StatefulSet until each has all shards.
func (k *kubelet) scale(n int) {
	k.t.Helper()
	for _, p := range k.running {
		_ = p.Signal(syscall.SIGTERM) // it may have exited
	}
	for _, p := range k.running {
		k.wait(p)
	}
	k.running = nil
	for i := range n {
		k.run(i, member(k.t, i))
	}
	if n > 0 {
		k.replicated(0, n)
	}
}

// wait waits for the end of a container, and returns its exit code.
func (k *kubelet) wait(p *servertest.Process) int {
	code := p.Wait()
	k.t.Log(p.Log())
	return code
}

func (k *kubelet) deleteClaims(names ...string) {
	k.t.Helper()
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(k.dir, name)); err != nil {
			k.t.Fatal(err)
		}
	}
}

// run starts a pod at the ports of an ordinal.
func (k *kubelet) run(ordinal int, p pod) {
	k.t.Helper()
	for _, c := range p.InitContainers {
		if code := k.wait(k.spawn(k.arguments(p, c))); code != exitStopped {
			k.t.Fatalf("%q: exit code %d", c.Args, code)
		}
	}
	local := []string{
		"--listen-address=127.0.0.1", "--advertise=127.0.0.1", "--metrics-port=0", "--drain-delay=0s", "--shards=6", "--request-timeout=20s",
		"--port", strconv.Itoa(k.ports[ordinal]), "--cluster-port", strconv.Itoa(k.ports[3+ordinal]),
	}
	args := slices.DeleteFunc(k.arguments(p, p.Containers[0]), func(arg string) bool {
		name, _, _ := strings.Cut(arg, "=")
		return slices.Contains([]string{"--listen-address", "--advertise", "--drain-delay", "--cluster-port"}, name)
	})
	var env []string
	for _, from := range p.Containers[0].EnvFrom {
		if from.SecretRef.Name == "cache-archive" {
			env = strings.Fields(archiveEnv(k.t, k.archive()))
		}
	}
	k.running = append(k.running, k.spawnWith(env, append(args, local...)))
}

// archive returns the URL of the directory that stands in for the bucket.
func (k *kubelet) archive() string { return "file://" + filepath.Join(k.dir, "bucket") }

// arguments returns those of a container, with the directories of its volumes and the addresses of the other pods.
func (k *kubelet) arguments(p pod, c container) (args []string) {
	var oldNew []string
	for _, m := range c.VolumeMounts {
		v := p.Volumes[slices.IndexFunc(p.Volumes, func(v volume) bool { return v.Name == m.Name })]
		oldNew = append(oldNew, "="+m.MountPath, "="+filepath.Join(k.dir, cmp.Or(v.Claim.Name, v.Secret.Name)))
	}
	for i := range 3 {
		oldNew = append(oldNew, fmt.Sprintf("cache-%d.cache-peers:8080", i), strings.TrimPrefix(k.url(i), "http://"))
	}
	for _, arg := range c.Args {
		local := strings.NewReplacer(oldNew...).Replace(arg)
		if local == arg && strings.Contains(arg, "=/") {
			k.t.Fatalf("%s is on no volume", arg)
		}
		args = append(args, local)
	}
	return args
}
