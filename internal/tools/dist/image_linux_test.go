package main

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/kubetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// container is an unpacked image. Its processes see only its files and run as its user, but share the host's network.
type container struct {
	root   string
	Config struct {
		User       string
		Env        []string
		Entrypoint []string
	}
}

// unpackImage follows the index of the image to its layer, and verifies each digest.
func unpackImage(t *testing.T) *container {
	t.Helper()
	layout := t.TempDir()
	shell(t, layout, `tar -xf "$DIST"/*.oci.tar`)
	type descriptor struct {
		Digest string
		Size   int
	}
	blob := func(d descriptor) string {
		data := readFile(t, filepath.Join(layout, "blobs", strings.Replace(d.Digest, ":", "/", 1)))
		if len(data) != d.Size || digest([]byte(data)) != d.Digest {
			t.Fatalf("the blob does not match %+v", d)
		}
		return data
	}
	var index struct{ Manifests []descriptor }
	var manifest struct {
		Config descriptor
		Layers []descriptor
	}
	c := &container{root: t.TempDir()}
	check(t, json.Unmarshal([]byte(readFile(t, layout+"/index.json")), &index))
	check(t, json.Unmarshal([]byte(blob(index.Manifests[0])), &manifest))
	check(t, json.Unmarshal([]byte(blob(manifest.Config)), c))
	check(t, os.Chmod(c.root, 0o755))
	untar := exec.Command("tar", "-xzp", "--numeric-owner", "-C", c.root)
	untar.Stdin = strings.NewReader(blob(manifest.Layers[0]))
	output(t, untar)
	if c.Config.User != "65532:65532" {
		t.Fatalf("the user is %q", c.Config.User)
	}
	err := c.command("/cache_server", "--version").Run()
	if err != nil && os.Getuid() != 0 {
		testkit.Missing(t, "running the image takes root or user namespaces: %v", err)
	}
	check(t, err)
	return c
}

func (c *container) command(args ...string) *exec.Cmd {
	attr := &syscall.SysProcAttr{Chroot: c.root, Credential: &syscall.Credential{Uid: imageUser, Gid: imageUser}}
	if os.Getuid() != 0 {
		attr.Cloneflags = syscall.CLONE_NEWUSER
		attr.UidMappings = []syscall.SysProcIDMap{{ContainerID: imageUser, HostID: os.Getuid(), Size: 1}}
		attr.GidMappings = []syscall.SysProcIDMap{{ContainerID: imageUser, HostID: os.Getgid(), Size: 1}}
	}
	return &exec.Cmd{Path: args[0], Args: args, Dir: "/", Env: c.Config.Env, SysProcAttr: attr}
}

// start runs the entry point on loopback.
func (c *container) start(t *testing.T, args ...string) {
	t.Helper()
	entrypoint := slices.Clone(c.Config.Entrypoint)
	entrypoint[slices.Index(entrypoint, "--default=listen-address=0.0.0.0")] = "--default=listen-address=127.0.0.1"
	startServer(t, c.command(append(entrypoint, args...)...))
}

// await repeats a health check until it succeeds.
func (c *container) await(t *testing.T, args ...string) {
	t.Helper()
	testkit.Eventually(t, 2*time.Minute, "a healthy container", func() bool {
		time.Sleep(time.Second) // each attempt is a process
		return c.command(args...).Run() == nil
	})
}

func testImage(t *testing.T) {
	c := unpackImage(t)
	port := testkit.Ports(t, 1)[0]
	c.Config.Env = append(c.Config.Env, fmt.Sprint("CACHECTL_SERVER=127.0.0.1:", port))
	c.start(t, "--auth=false", "--metrics-port=0", fmt.Sprint("--port=", port))
	c.await(t, "/cachectl", "status")
	output(t, c.command("/cachectl", "put", "greeting", "en", "hello"))
	wantText(t, output(t, c.command("/cachectl", "get", "greeting", "en")), "hello")
	if n := strings.Count(readFile(t, c.root+"/etc/ssl/certs/ca-certificates.crt"), "BEGIN CERTIFICATE"); n < 50 {
		t.Errorf("the image has %d root certificates", n)
	}
}

// testCompose has Docker Compose validate and expand the file, and then runs its services without an engine.
func testCompose(t *testing.T) {
	var project struct {
		Services map[string]struct {
			Entrypoint  []string
			Command     []string
			Environment map[string]string
			Healthcheck struct{ Test []string }
		}
	}
	compose := exec.Command(kubetest.Program(t, "docker-compose"), "-f", deployDir+"/compose.yaml", "config", "--format=json")
	home := t.TempDir()
	compose.Env = []string{"IMAGE=cache_server:" + version, "HOME=" + home, "DOCKER_HOST=unix://" + home + "/none"}
	check(t, json.Unmarshal([]byte(output(t, compose)), &project))

	setup := unpackImage(t)
	for range 2 { // each "docker compose up" runs it
		output(t, setup.command(append(project.Services["init"].Entrypoint, project.Services["init"].Command...)...))
	}
	ports := movePorts(t, setup.root+"/data/cluster")
	nodes := map[string]*container{}
	for _, name := range []string{"node1", "node2", "node3"} {
		c := unpackImage(t)
		output(t, exec.Command("cp", "-a", setup.root+"/data", c.root+"/config"))
		shell(t, c.root, "umask 022; echo 127.0.0.1 localhost node1 node2 node3 >etc/hosts; echo hosts: files >etc/nsswitch.conf")
		for variable, value := range project.Services[name].Environment {
			c.Config.Env = append(c.Config.Env, variable+"="+strings.ReplaceAll(ports.Replace(value), "0.0.0.0", "127.0.0.1"))
		}
		c.start(t, project.Services[name].Command...)
		nodes[name] = c
	}
	for name, c := range nodes {
		c.await(t, project.Services[name].Healthcheck.Test[1:]...)
		shell(t, c.root, "test ! -e config/cluster/"+name) // Compose mounts this volume read-only
	}
	output(t, nodes["node1"].command("/cachectl", "put", "greeting", "en", "hello"))
	wantText(t, output(t, nodes["node3"].command("/cachectl", "get", "greeting", "en")), "hello")
}
