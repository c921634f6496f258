package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// timeout is ample for any one command on a loaded machine.
const timeout = 10 * time.Minute

// TestDist builds the artifacts for this machine and uses them as the manual describes. The processes are real.
func TestDist(t *testing.T) {
	testkit.RowOnly(t)
	t.Setenv("PATH", filepath.Dir(kubetest.Program(t, "nfpm"))+":"+os.Getenv("PATH"))
	t.Chdir("../../..")
	build := func(t *testing.T) string {
		dir := filepath.Join(t.TempDir(), "dist")
		check(t, distribute(dir, []string{"linux/" + runtime.GOARCH}))
		return dir
	}
	dist := build(t)
	t.Setenv("DIST", dist)

	t.Run("reproducible", func(t *testing.T) {
		defer syscall.Umask(syscall.Umask(0o077))
		out := shell(t, build(t), `sha256sum --check "$DIST/SHA256SUMS"`)
		wantText(t, out, ".deb: OK", ".rpm: OK", ".oci.tar: OK", ".tar.gz: OK", ".tgz: OK")
	})
	t.Run("archive", func(t *testing.T) {
		out := shell(t, t.TempDir(), `tar -xf "$DIST"/*.tar.gz --strip-components=1; ./cache_server --version; ./cachectl --version; cat LICENSE MODULES.txt`)
		wantText(t, out, "cache_server "+version, "cachectl "+version, "MIT License", "dragonboat")
	})
	t.Run("chart", func(t *testing.T) {
		t.Setenv("HELM", kubetest.Program(t, "helm"))
		wantText(t, shell(t, dist, `KUBECONFIG=/dev/null "$HELM" template cache ./*.tgz`), "image: cache_server:"+version+"\n")
	})
	t.Run("deb", testDeb)
	t.Run("image", testImage)
	t.Run("compose", testCompose)
}

// testDeb unpacks the package outside the checkout. Installing it would change the machine.
func testDeb(t *testing.T) {
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		testkit.Missing(t, "%v", err)
	}
	root := t.TempDir()
	out := shell(t, root, `dpkg-deb --raw-extract "$DIST"/*.deb .
		usr/bin/cache_server --config etc/cache/config.yaml --check | tr -s ' '
		cat usr/lib/systemd/system/cache.service`)
	wantText(t, out, "ExecStart=/usr/bin/cache_server ", "--auth true", "--request-id-retention 24h")
	wantText(t, readFile(t, root+"/DEBIAN/conffiles"), "/etc/cache/config.yaml")
	t.Setenv("PATH", root+"/usr/bin:"+os.Getenv("PATH"))

	dir := t.TempDir()
	ports := startDocumentedCluster(t, dir)
	ca := dir + "/demo/certs/ca.pem"
	for _, node := range []string{"0", "1", "2"} {
		wantText(t, httpsGet(t, ca, ports.Replace("808"+node), "/api/kv/account-ann/balance"), "401 Unauthorized")
		wantText(t, httpsGet(t, ca, ports.Replace("909"+node), "/metrics"), "200 OK")
		wantText(t, httpsGet(t, ca, ports.Replace("908"+node), "/"), "remote error: tls:") // this client is not a node
	}
	shell(t, dir, "ls demo/node{1,2,3}/data/KEYS; if grep -rl account-ann demo/node?/data; then exit 1; fi; grep -rq account-ann demo/node1/audit")

	if _, err := exec.LookPath("cmake"); err != nil && os.Getenv("CI") != "true" {
		testkit.Missing(t, "the C++ program needs the packages of .ci/redis-tools: %v", err)
	}
	t.Setenv("BUILD", t.TempDir())
	t.Setenv("CACHE_CA_FILE", ca)
	t.Setenv("CACHE_TOKEN_FILE", dir+"/demo/node1/data/admin.token")
	shell(t, ".", `cmake -S examples/cpp -B "$BUILD"; cmake --build "$BUILD" --target service_example`)
	t.Log(shell(t, dir, ports.Replace(`"$BUILD/service_example" localhost 8080`)))
}

// startDocumentedCluster runs the commands of the installation page in dir. It moves the cluster to free ports, and
// returns their mapping.
func startDocumentedCluster(t *testing.T, dir string) *strings.Replacer {
	t.Helper()
	_, section, _ := strings.Cut(readFile(t, "docs/installation.md"), "\n## Start a local cluster\n")
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(section, 2)
	commands := strings.Split(blocks[0][1], "\n")
	if len(commands) > 5 {
		t.Errorf("the page promises five commands, and has %d", len(commands))
	}
	shell(t, dir, commands[0])
	ports := movePorts(t, dir+"/demo")
	t.Setenv("CACHECTL_SERVER", ports.Replace("localhost:8080"))
	for _, line := range commands[1:] {
		command, background := strings.CutSuffix(line, " &")
		if !background {
			wantText(t, shell(t, dir, command), "all healthy")
			continue
		}
		server := exec.Command("bash", "-c", "exec "+command)
		server.Dir = dir
		startServer(t, server)
	}
	wantText(t, shell(t, dir, blocks[1][1]), "\n100")
	return ports
}

// movePorts replaces the default ports in a directory of cachectl init with free ones, and returns their mapping.
func movePorts(t *testing.T, dir string) *strings.Replacer {
	t.Helper()
	defaults := strings.Fields("8080 8081 8082 9080 9081 9082 9090 9091 9092")
	var pairs []string
	for i, port := range testkit.Ports(t, len(defaults)) {
		pairs = append(pairs, defaults[i], strconv.Itoa(port))
	}
	ports := strings.NewReplacer(pairs...)
	for n := 1; n <= 3; n++ {
		file := fmt.Sprintf("%s/node%d.yaml", dir, n)
		check(t, os.WriteFile(file, []byte(ports.Replace(readFile(t, file))), 0o600))
	}
	return ports
}

// startServer runs a server until the test ends, and then expects it to stop gracefully.
func startServer(t *testing.T, cmd *exec.Cmd) {
	t.Helper()
	var log strings.Builder
	cmd.Stderr = &log
	cmd.Env = append(cmd.Environ(), "CACHE_REQUEST_TIMEOUT=1m") // for a loaded machine
	check(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // Wait reports an earlier exit
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Errorf("%s: %v\n%s", cmd, err, &log)
		}
	})
}

// httpsGet returns the status of a request without credentials, or the error of its connection.
func httpsGet(t *testing.T, ca, port, path string) string {
	t.Helper()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(readFile(t, ca)))
	conn, err := tls.Dial("tcp", "127.0.0.1:"+port, &tls.Config{RootCAs: roots})
	if err != nil {
		return err.Error()
	}
	defer conn.Close()
	check(t, conn.SetDeadline(time.Now().Add(timeout)))
	_, _ = fmt.Fprintf(conn, "GET %s HTTP/1.0\r\nHost: localhost\r\n\r\n", path) // the read reports a refusal
	response, err := io.ReadAll(conn)
	if err != nil {
		return err.Error()
	}
	status, _, _ := strings.Cut(string(response), "\r\n")
	return status
}

// shell runs commands that must succeed, and returns their output.
func shell(t *testing.T, dir, commands string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", commands)
	cmd.Dir = dir
	return output(t, cmd)
}

func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return string(out)
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	data, err := os.ReadFile(path)
	check(t, err)
	return string(data)
}

func wantText(t *testing.T, got string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if !strings.Contains(got, text) {
			t.Errorf("%q is missing from:\n%s", text, got)
		}
	}
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// The scripts of both package formats stop the service for a removal, and never for an upgrade.
func TestUpgradeLeavesTheServiceRunning(t *testing.T) {
	script := strings.ReplaceAll(readFile(t, "../../../examples/deploy/package/preremove"), "/run/systemd/system", ".")
	for argument, want := range map[string]bool{"remove": true, "0": true, "upgrade": false, "failed-upgrade": false, "1": false} {
		out := output(t, exec.Command("sh", "-c", "systemctl() { echo \"$@\"; }\n"+script, "preremove", argument))
		if stops := strings.Contains(out, "disable --now"); stops != want {
			t.Errorf("preremove %s: %q", argument, out)
		}
	}
}
