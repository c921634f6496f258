// Package kubetest runs a real Kubernetes API server, with its etcd, on loopback. It validates and stores objects, and is
// an OIDC issuer of service account tokens. The scheduler is optional, and there is no kubelet, so no pod ever runs.
package kubetest

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// startTimeout is ample for a loaded machine. An idle one needs a few seconds.
const startTimeout = 4 * time.Minute

// Server is a running API server. Only the test's own goroutine may call its methods.
type Server struct {
	URL    string // such as https://127.0.0.1:11000; also the issuer of its tokens
	CAFile string // verifies the certificate at URL

	t          *testing.T
	dir        string
	adminToken string
	client     *http.Client
	args       []string
	keys       []string // files; the last one signs
	process    *process
}

// Start runs a server until the test ends. See [Program] for what happens if it is not installed.
func Start(t *testing.T) *Server {
	t.Helper()
	ports := testkit.Ports(t, 3)
	s := &Server{URL: fmt.Sprint("https://127.0.0.1:", ports[0]), t: t, dir: t.TempDir(), adminToken: rand.Text()}
	etcd := fmt.Sprint("http://127.0.0.1:", ports[1])
	peer := fmt.Sprint("http://127.0.0.1:", ports[2])
	spawn(t, s.Command("etcd", "--data-dir="+filepath.Join(s.dir, "etcd"), "--listen-client-urls="+etcd, "--advertise-client-urls="+etcd,
		"--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer, "--initial-cluster=default="+peer))

	ca, err := security.NewDevCA(s.dir, "kubernetes")
	s.check(err)
	cert, err := ca.Issue("apiserver", "127.0.0.1")
	s.check(err)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate())
	s.CAFile = cert.CAFile
	s.client = &http.Client{
		Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true},
		Timeout:   time.Minute,
	}
	s.write("kubeconfig", fmt.Sprintf(kubeconfig, s.URL, s.CAFile, s.adminToken))
	s.args = []string{
		"--etcd-servers=" + etcd, "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", fmt.Sprint("--secure-port=", ports[0]),
		"--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/24", "--watch-cache=false",
		"--tls-cert-file=" + cert.CertFile, "--tls-private-key-file=" + cert.KeyFile, "--authorization-mode=RBAC",
		"--token-auth-file=" + s.write("tokens.csv", s.adminToken+",admin,admin,system:masters\n"),
		"--service-account-issuer=" + s.URL, "--service-account-jwks-uri=" + s.URL + "/openid/v1/jwks",
	}
	s.RotateKey()
	return s
}

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: test, cluster: {server: %q, certificate-authority: %q}}]
users: [{name: test, user: {token: %q}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
`

// Stop kills the API server. [Server.RotateKey] starts it again.
func (s *Server) Stop() {
	if s.process != nil {
		s.process.kill()
	}
}

// RotateKey restarts the server with a new RS256 signing key. It still publishes the earlier keys.
func (s *Server) RotateKey() {
	s.t.Helper()
	s.Stop()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	s.check(err)
	text := pem.EncodeToMemory(&pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key)})
	signing := s.write(fmt.Sprintf("signing-%d.key", len(s.keys)), string(text))
	s.keys = append(s.keys, signing)
	cmd := s.Command("kube-apiserver", s.args...)
	cmd.Args = append(cmd.Args, "--service-account-signing-key-file="+signing)
	for _, file := range s.keys {
		cmd.Args = append(cmd.Args, "--service-account-key-file="+file)
	}
	s.process = spawn(s.t, cmd)
	for deadline := time.After(startTimeout); !s.ready(); {
		select {
		case <-s.process.exited:
			s.t.Fatal("the Kubernetes API server exited")
		case <-deadline:
			s.t.Fatal("the Kubernetes API server is not ready")
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func (s *Server) ready() bool {
	for _, path := range []string{"/readyz", "/api/v1/namespaces/default"} {
		if status, _, _ := s.request(http.MethodGet, path, ""); status != http.StatusOK {
			return false
		}
	}
	return true
}

// StartScheduler runs the scheduler, and the controllers of StatefulSets, claims, Deployments, disruption budgets and endpoints.
func (s *Server) StartScheduler() {
	s.t.Helper()
	common := []string{"--kubeconfig=" + filepath.Join(s.dir, "kubeconfig"), "--secure-port=0", "--leader-elect=false"}
	// If the scheduler misses that a pod's claims were bound, it tries that pod again only after this time, by default five minutes.
	spawn(s.t, s.Command("kube-scheduler", append(common, "--pod-max-in-unschedulable-pods-duration=5s")...))
	spawn(s.t, s.Command("kube-controller-manager", append(common, "--pvclaimbinder-sync-period=1s", "--flex-volume-plugin-dir="+s.dir,
		"--controllers=statefulset,persistentvolume-binder,pvc-protection,deployment,replicaset,disruption,endpointslice")...))
}

// AllowAnonymousDiscovery lets anyone read the OIDC discovery document and the keys. By default, as in real clusters,
// that takes a service account token whose audience is the server's URL.
func (s *Server) AllowAnonymousDiscovery() {
	s.t.Helper()
	s.create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", `{"metadata": {"name": "discovery"},
		"roleRef": {"kind": "ClusterRole", "name": "system:service-account-issuer-discovery"},
		"subjects": [{"kind": "Group", "name": "system:unauthenticated"}]}`)
	testkit.Eventually(s.t, startTimeout, "anonymous discovery", func() bool {
		resp, err := s.client.Get(s.URL + "/.well-known/openid-configuration")
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
}

// Token returns a token with the subject system:serviceaccount:default:ACCOUNT, and creates the account if necessary.
// The token is valid for ten minutes, the least that Kubernetes allows.
func (s *Server) Token(account, audience string) string {
	s.t.Helper()
	const accounts = "/api/v1/namespaces/default/serviceaccounts"
	s.create(accounts, fmt.Sprintf(`{"metadata": {"name": %q}}`, account))
	body := s.create(accounts+"/"+account+"/token", fmt.Sprintf(`{"spec": {"audiences": [%q], "expirationSeconds": 600}}`, audience))
	var response struct{ Status struct{ Token string } }
	s.check(json.Unmarshal(body, &response))
	return response.Status.Token
}

// Command prepares a program such as kubectl or helm. It acts as this server's administrator, and sees none of the
// user's own configuration.
func (s *Server) Command(name string, args ...string) *exec.Cmd {
	s.t.Helper()
	cmd := exec.Command(Program(s.t, name), args...)
	cmd.Env = []string{"HOME=" + s.dir, "KUBECONFIG=" + filepath.Join(s.dir, "kubeconfig")}
	return cmd
}

// create posts an object, which may exist already, and returns the response.
func (s *Server) create(path, object string) []byte {
	s.t.Helper()
	status, body, err := s.request(http.MethodPost, path, object)
	s.check(err)
	if status != http.StatusCreated && status != http.StatusConflict {
		s.t.Fatalf("POST %s: %d %s", path, status, body)
	}
	return body
}

func (s *Server) request(method, path, body string) (status int, response []byte, err error) {
	req, err := http.NewRequestWithContext(s.t.Context(), method, s.URL+path, strings.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("Authorization", "Bearer "+s.adminToken)
	req.Header.Set("Content-Type", "application/json")
	resp, err := s.client.Do(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	response, err = io.ReadAll(resp.Body)
	return resp.StatusCode, response, err
}

// write creates a file in the server's directory and returns its path.
func (s *Server) write(name, text string) string {
	s.t.Helper()
	path := filepath.Join(s.dir, name)
	s.check(os.WriteFile(path, []byte(text), 0o600))
	return path
}

func (s *Server) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}
