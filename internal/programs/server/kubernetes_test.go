package server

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
	"strings"
	"syscall"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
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
		Replicas            int
		Claims              []object `yaml:"volumeClaimTemplates"`
		DNSNames            []string `yaml:"dnsNames"`
		Template            struct{ Spec pod }
	}
}

type pod struct {
	name              string
	NodeSelector      map[string]string `yaml:"nodeSelector"`
	SecurityContext   map[string]any    `yaml:"securityContext"`
	InitContainers    []container       `yaml:"initContainers"`
	Containers        []container
	PriorityClassName string `yaml:"priorityClassName"`
	Volumes           []volume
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
	ReadinessProbe struct {
		HTTPGet struct{ Path string } `yaml:"httpGet"`
	} `yaml:"readinessProbe"`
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

// manifest returns the objects of a file of examples/deploy, after replacing pairs of texts.
func manifest(t *testing.T, name string, oldNew ...string) map[string]object {
	t.Helper()
	return parseObjects(t, strings.NewReplacer(oldNew...).Replace(deployed(t, name)))
}

// parseObjects returns objects by kind and name, as "Service/cache".
func parseObjects(t *testing.T, text string) map[string]object {
	t.Helper()
	objects := map[string]object{}
	for dec := yaml.NewDecoder(strings.NewReader(text)); ; {
		var o object
		if err := dec.Decode(&o); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatal(err)
		}
		objects[o.Kind+"/"+o.Metadata.Name] = o
	}
}

// statefulPods returns the pods of the StatefulSets in a manifest, sorted by name, with the claims that Kubernetes creates for them.
func statefulPods(t *testing.T, text string) (pods []pod) {
	t.Helper()
	for id, set := range parseObjects(t, text) {
		for ordinal := range set.Spec.Replicas {
			name := fmt.Sprint(set.Metadata.Name, "-", ordinal)
			expanded := strings.NewReplacer("$(POD_NAME)", name, "$(POD_NAMESPACE)", "bank").Replace(text)
			p := parseObjects(t, expanded)[id].Spec.Template.Spec
			p.name = name
			for _, template := range set.Spec.Claims {
				v := volume{Name: template.Metadata.Name}
				v.Claim.Name = v.Name + "-" + name
				p.Volumes = append(p.Volumes, v)
			}
			pods = append(pods, p)
		}
	}
	slices.SortFunc(pods, func(a, b pod) int { return cmp.Compare(a.name, b.name) })
	return pods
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
	member := statefulPods(t, deployed(t, "kubernetes.yaml"))[0]
	usual := takes(t, "kubernetes.yaml", member.Containers[0].Args)
	if seeds := flagvalue.List(usual.cluster.seeds); usual.cluster.expect != len(seeds) || !strings.HasPrefix(seeds[0], usual.advertise+":") || usual.listenAddress != "0.0.0.0" {
		t.Errorf("%d servers are expected, the seeds are %v and this one is at %s", usual.cluster.expect, seeds, usual.advertise)
	}
	for name, p := range map[string]pod{"kubernetes.yaml": member, "restore.yaml": restoring(t, "/backups/monday"), "recover.yaml": recovering(t)} {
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
		if cfg.audit.Dir == "" || !slices.Contains(p.Containers[0].Args, "--request-id-retention=24h") {
			t.Errorf("%s: no audit log, or request IDs are not kept for 24 hours", name)
		}
		if strings.Contains(deployed(t, name), "ReadWriteMany") {
			t.Errorf("%s needs a kind of volume that many clusters lack", name)
		}
		for variable, want := range map[string]string{"CACHECTL_TOKEN_FILE": cfg.dataDir + "/admin.token", "CACHECTL_SERVER": "https://localhost:" + cfg.port.String()} {
			if !slices.Contains(p.Containers[0].Env, struct{ Name, Value string }{variable, want}) {
				t.Errorf("%s: cachectl in a pod needs %s=%s", name, variable, want)
			}
		}
	}
}

// TestKubernetesWorstDays takes the steps of examples/deploy/README.md with the arguments and volumes of the manifests: the cluster is
// restored from its archive and loses its quorum. TestChartWithTwoSites restores a full backup, which needs a shared volume.
func TestKubernetesWorstDays(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	k := newKubelet(t, deployed(t, "kubernetes.yaml"))
	k.start()
	k.do(http.MethodPut, "/api/kv/account/ann", "70")
	k.awaitArchived()

	for _, day := range []struct {
		first   pod
		lost    []string
		balance string
	}{
		{restoring(t, k.archive()), []string{"data-cache-0", "data-cache-1", "data-cache-2"}, "70"},
		{recovering(t), []string{"data-cache-0", "data-cache-1"}, "70"},
	} {
		k.stop()
		k.deleteClaims(day.lost...)
		k.bootstrap(day.first, "data-cache-2")
		k.awaitBalance(day.balance)
	}
}

// bootstrap runs a pod in place of the first one, deletes leftover claims, and then starts the regular pods.
func (k *kubelet) bootstrap(first pod, leftover ...string) {
	k.t.Helper()
	k.run(0, first)
	k.awaitReady(0, first)
	k.stop()
	k.deleteClaims(leftover...)
	k.start()
}

func (k *kubelet) awaitReady(i int, p pod) {
	k.t.Helper()
	k.await(i, p.Containers[0].ReadinessProbe.HTTPGet.Path, "the pod to be ready", always)
}

func (k *kubelet) awaitBalance(balance string) {
	k.t.Helper()
	for i := range k.pods {
		k.await(i, "/api/kv/account/ann", "the balance "+balance, func(body string) bool { return body == balance })
	}
}

// awaitArchived waits until the archive has all earlier writes.
func (k *kubelet) awaitArchived() {
	k.t.Helper()
	written := time.Now()
	k.await(0, "/api/storage/archive", "the archive to have the last write", func(body string) bool {
		var status cache.ArchiveStatus
		return json.Unmarshal([]byte(body), &status) == nil && !status.LastBase.IsZero() && status.Time.After(written)
	})
}

// kubelet runs pods as processes on the loopback address. A claim or a secret is a directory with its name.
type kubelet struct {
	*servers // its ports are those of three APIs, and then those for the cluster
	api      http.RoundTripper
	pods     []pod // three
	running  []*servertest.Process
}

func newKubelet(t *testing.T, manifest string) *kubelet {
	t.Helper()
	k := &kubelet{servers: newServers(t, 6), pods: statefulPods(t, manifest)}
	certs, key := filepath.Join(k.Dir, "cache-certs"), filepath.Join(k.Dir, "cache-key")
	ca, err := security.NewDevCA(certs, "default")
	for i := 0; i < 3 && err == nil; i++ {
		_, err = ca.Issue(k.pods[i].name, "127.0.0.1")
	}
	root, readErr := os.ReadFile(filepath.Join(certs, "ca.pem"))
	if err := errors.Join(err, readErr, os.Mkdir(key, 0o700), cache.NewKeyFile(filepath.Join(key, "master.key"))); err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(root)
	k.api, k.client.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}, k
	t.Cleanup(k.stop)
	return k
}

// RoundTrip sends a request with TLS, and with the token of the administrator if the first pod has written it.
func (k *kubelet) RoundTrip(r *http.Request) (*http.Response, error) {
	token, _ := os.ReadFile(filepath.Join(k.Dir, "data-"+k.pods[0].name, "cache", "admin.token"))
	r = r.Clone(r.Context())
	r.URL.Scheme = "https"
	r.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	return k.api.RoundTrip(r)
}

// do sends a request to the first pod until it succeeds.
func (k *kubelet) do(method, path, body string) {
	k.t.Helper()
	testkit.Eventually(k.t, testTimeout, method+" "+path, func() bool {
		status, answer := fetch(k.t, k.client, method, k.URL(0)+path, body)
		k.t.Log(path, status, answer)
		return status == http.StatusOK
	})
}

// stop ends all pods.
func (k *kubelet) stop() {
	k.t.Helper()
	for _, p := range k.running {
		_ = p.Signal(syscall.SIGTERM) // it may have exited
	}
	for _, p := range k.running {
		k.wait(p)
	}
	k.running = nil
}

// start runs the regular pods, and waits until each is ready and has all shards.
func (k *kubelet) start() {
	k.t.Helper()
	for i, p := range k.pods {
		k.run(i, p)
	}
	k.replicated(0, len(k.pods))
	for i, p := range k.pods {
		k.awaitReady(i, p)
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
		if err := os.RemoveAll(filepath.Join(k.Dir, name)); err != nil {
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
		"--port", k.Port(ordinal), "--cluster-port", k.Port(3 + ordinal),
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
func (k *kubelet) archive() string { return "file://" + filepath.Join(k.Dir, "bucket") }

// arguments returns those of a container, with the directories of its volumes and the addresses of the other pods.
func (k *kubelet) arguments(p pod, c container) (args []string) {
	var oldNew []string
	for _, m := range c.VolumeMounts {
		v := p.Volumes[slices.IndexFunc(p.Volumes, func(v volume) bool { return v.Name == m.Name })]
		oldNew = append(oldNew, "="+m.MountPath, "="+filepath.Join(k.Dir, cmp.Or(v.Claim.Name, v.Secret.Name)))
	}
	for i := range 3 {
		oldNew = append(oldNew, k.pods[i].name+".cache-peers:8080", strings.TrimPrefix(k.URL(i), "http://"))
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
