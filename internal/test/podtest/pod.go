package podtest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// startDelay stands for scheduling and pulling the image. So an evicted pod has to wait for its successor.
	startDelay = 5 * time.Second
	// restartDelay is the first backoff of a kubelet.
	restartDelay = 10 * time.Second
	// failureThreshold is the default of Kubernetes for readiness probes.
	failureThreshold = 3
)

// pod is an address with volumes, and a process. The methods that only read or set fields require that Cluster.mu is held.
type pod struct {
	owner    *workload
	template *template
	name     string
	ip       string
	machine  int
	deletion context.Context // ends when the pod is deleted
	delete   context.CancelFunc
	life     context.Context // ends when its machine crashes, or the test ends
	kill     context.CancelFunc

	readySince time.Time // zero while it is not ready
	gone       bool
}

func (p *pod) isDeleted() bool { return p.deletion.Err() != nil }
func (p *pod) isOld() bool     { return !p.isDeleted() && p.template != p.owner.template }
func (p *pod) isCurrent() bool { return !p.isDeleted() && p.template == p.owner.template }
func (p *pod) isReady() bool   { return !p.isDeleted() && !p.readySince.IsZero() }

func (p *pod) isAvailable() bool { return p.isReady() && time.Since(p.readySince) >= p.owner.minReady }

func (p *pod) container() *containerSpec { return &p.template.spec.Containers[0] }

// address returns where the pod listens for a container port with a name.
func (p *pod) address(port string) string {
	for _, declared := range p.container().Ports {
		if declared.Name == port {
			return net.JoinHostPort(p.ip, p.owner.cluster.ports[declared.Number])
		}
	}
	return ""
}

// volume returns the directory of a volume. A pod of a StatefulSet finds that of its predecessor, because it has the same name.
func (p *pod) volume(name string) string {
	for _, v := range p.template.spec.Volumes {
		if v.Name == name && v.Secret.Name != "" {
			return p.owner.cluster.secrets[v.Secret.Name]
		}
	}
	return filepath.Join(p.dir(), name)
}

func (p *pod) dir() string { return filepath.Join(p.owner.cluster.dir, "pods", p.name) }

func (p *pod) logFile() string { return filepath.Join(p.owner.cluster.dir, p.name+".log") }

// arguments returns those of the container, with the variables, ports and paths of this pod.
func (p *pod) arguments() (args []string) {
	replacements := []string{"$(POD_NAME)", p.name, "$(ZONE)", ""}
	for _, port := range p.container().Ports {
		declared := ":" + strconv.Itoa(port.Number)
		replacements = append(replacements, "="+declared, "="+p.address(port.Name), declared, ":"+p.owner.cluster.ports[port.Number])
	}
	for _, mount := range p.container().Mounts {
		replacements = append(replacements, "="+mount.Path+"/", "="+p.volume(mount.Name)+"/")
	}
	for _, arg := range p.container().Args {
		args = append(args, strings.NewReplacer(replacements...).Replace(arg))
	}
	return args
}

// run is the kubelet. It returns once the pod is gone, with an error if its container has misbehaved.
func (p *pod) run() error {
	if !backoff.Sleep(p.deletion, startDelay) {
		return nil
	}
	if err := os.MkdirAll(p.dir(), 0o700); err != nil {
		return err
	}
	if !p.owner.stateful {
		defer os.RemoveAll(p.dir())
	}
	log, err := os.OpenFile(p.logFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	defer log.Close()
	for {
		cmd := p.owner.cluster.names.command(p.life, p.template.binary, p.arguments()...)
		cmd.Dir, cmd.Stdout, cmd.Stderr = p.dir(), log, log
		if err = cmd.Start(); err == nil {
			err = p.supervise(cmd)
		}
		if p.life.Err() != nil {
			return nil
		}
		if err == nil || !p.restarts() {
			return err
		}
		if !backoff.Sleep(p.deletion, restartDelay) {
			return nil
		}
	}
}

// restarts notes that the container has exited with an error, and reports whether the kubelet starts another. It locks Cluster.mu.
func (p *pod) restarts() (again bool) {
	p.owner.cluster.locked(func() {
		p.readySince = time.Time{}
		again = p.owner.restartsOnExit && !p.isDeleted()
		if again {
			p.owner.restarts++
		}
	})
	return again
}

// supervise probes a container until the pod is deleted, and then stops it.
func (p *pod) supervise(cmd *exec.Cmd) error {
	running, exited := context.WithCancel(context.Background())
	var helpers sync.WaitGroup
	defer helpers.Wait()
	defer exited()
	helpers.Go(func() { p.probe(running) })
	helpers.Go(func() {
		select {
		case <-p.deletion.Done():
		case <-running.Done():
			return
		}
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited
		if backoff.Sleep(running, seconds(p.template.spec.GraceSeconds)) {
			_ = cmd.Process.Kill()
		}
	})
	err := cmd.Wait()
	if err == nil && !p.isDeleted() {
		return errors.New("the container has exited without a signal")
	}
	return err
}

// probe runs the startup probe until it succeeds, and then the readiness probe until ctx ends.
func (p *pod) probe(ctx context.Context) {
	if startup := p.container().Startup; startup != nil {
		backoff.Sleep(ctx, seconds(startup.InitialDelaySeconds))
		for ctx.Err() == nil && !p.passes(ctx, startup) {
			backoff.Sleep(ctx, seconds(startup.PeriodSeconds))
		}
	}
	readiness := p.container().Readiness
	for failures := 0; ctx.Err() == nil; backoff.Sleep(ctx, seconds(readiness.PeriodSeconds)) {
		failures++
		if p.passes(ctx, readiness) {
			failures = 0
		}
		p.owner.cluster.locked(func() {
			if failures >= failureThreshold {
				p.readySince = time.Time{}
			} else if failures == 0 && p.readySince.IsZero() {
				p.readySince = time.Now()
			}
		})
	}
}

func (p *pod) passes(ctx context.Context, pr *probe) bool {
	url := fmt.Sprintf("http://%s%s", p.address(pr.HTTPGet.Port), pr.HTTPGet.Path)
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return false
	}
	client := http.Client{Timeout: seconds(pr.TimeoutSeconds), Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
