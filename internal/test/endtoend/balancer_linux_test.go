package endtoend

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/machinetest"
)

// The test cannot reach the machines of its network. So it starts itself on one of them, where it is a load balancer with clients.

const (
	// balancerEnv holds the balancerConfig of that process.
	balancerEnv = "CACHE_TEST_BALANCER"
	// checkInterval is the interval and the timeout of the health checks. Two failures in a row remove a server.
	checkInterval   = time.Second
	balancerClients = 24
)

type balancerConfig struct {
	Servers       []string
	CAFile, Token string
}

// balancerEvent is a line of the output of the balancer.
type balancerEvent struct {
	At     time.Time
	Server string
	What   string // "up", "down", "ok" for a hundred good calls, "failed" or "wrong"
	Detail string
}

// TestBalancerProcess is no test, but the process that startBalancer starts.
func TestBalancerProcess(t *testing.T) {
	if os.Getenv(balancerEnv) == "" {
		t.Skip("it runs only as a child process")
	}
	var cfg balancerConfig
	must(t, json.Unmarshal([]byte(os.Getenv(balancerEnv)), &cfg))
	ca, err := os.ReadFile(cfg.CAFile)
	must(t, err)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	b := &balancerProcess{cfg: cfg, up: make([]atomic.Bool, len(cfg.Servers)), out: json.NewEncoder(os.Stdout)}
	b.client = &http.Client{Timeout: 6 * time.Second, Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: balancerClients}}
	defer b.client.CloseIdleConnections()
	ctx, stop := context.WithCancel(t.Context())
	var all sync.WaitGroup
	for server := range cfg.Servers {
		all.Go(func() { b.check(ctx, server) })
	}
	for client := range balancerClients {
		all.Go(func() { b.call(ctx, client) })
	}
	_, _ = io.Copy(io.Discard, os.Stdin) // until the parent ends
	stop()
	all.Wait()
}

type balancerProcess struct {
	cfg        balancerConfig
	client     *http.Client
	up         []atomic.Bool
	turn, good atomic.Int64

	mu  sync.Mutex // protects out
	out *json.Encoder
}

func (b *balancerProcess) emit(server int, what string, detail any) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = b.out.Encode(balancerEvent{time.Now(), b.cfg.Servers[server], what, fmt.Sprint(detail)})
}

// do sends a request over a kept connection, and returns the body of a response with status 200.
func (b *balancerProcess) do(ctx context.Context, server int, method, path, body string) (string, error) {
	r, err := http.NewRequestWithContext(ctx, method, "https://"+b.cfg.Servers[server]+":8080"+path, strings.NewReader(body))
	if err != nil {
		return "", err
	}
	r.Header.Set("Authorization", "Bearer "+b.cfg.Token)
	r.Header.Set("Accept", "application/octet-stream")
	resp, err := b.client.Do(r)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s: %s", resp.Status, bytes.TrimSpace(text))
	}
	return string(text), err
}

func (b *balancerProcess) check(ctx context.Context, server int) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for failures := 0; ctx.Err() == nil; <-ticker.C {
		limited, cancel := context.WithTimeout(ctx, checkInterval)
		_, err := b.do(limited, server, http.MethodGet, "/readyz", "")
		cancel()
		if failures++; err == nil {
			failures = 0
		}
		if failures == 0 && !b.up[server].Swap(true) {
			b.emit(server, "up", "")
		}
		if failures >= 2 && b.up[server].Swap(false) {
			b.emit(server, "down", err)
		}
	}
}

// pick returns the next server that is up, or any if none is.
func (b *balancerProcess) pick() (server int) {
	for range b.up {
		if server = int(b.turn.Add(1)) % len(b.up); b.up[server].Load() {
			break
		}
	}
	return server
}

// call writes a new key through one server and reads it through the next, again and again.
func (b *balancerProcess) call(ctx context.Context, client int) {
	for i := 0; ctx.Err() == nil; i++ {
		time.Sleep(100 * time.Millisecond)
		server, path, value := b.pick(), fmt.Sprintf("/api/kv/client%d/%d", client, i), fmt.Sprint(client, "-", i)
		got, err := b.do(ctx, server, http.MethodPut, path, value)
		if err == nil {
			server = b.pick()
			got, err = b.do(ctx, server, http.MethodGet, path, "")
		}
		switch {
		case ctx.Err() != nil:
		case err != nil && !strings.HasPrefix(err.Error(), "404"):
			b.emit(server, "failed", err)
		case got != value:
			b.emit(server, "wrong", fmt.Sprintf("%s is %q, not %q", path, got, value))
		case b.good.Add(1)%100 == 0:
			b.emit(server, "ok", "")
		}
	}
}

// balancer collects the events of a balancerProcess.
type balancer struct {
	mu     sync.Mutex
	events []balancerEvent
}

func startBalancer(t *testing.T, on *machinetest.Machine, cfg balancerConfig) *balancer {
	self, err := os.Executable()
	must(t, err)
	text, err := json.Marshal(cfg)
	must(t, err)
	cmd := on.Command(self, "-test.run=^TestBalancerProcess$")
	cmd.Env = append(os.Environ(), balancerEnv+"="+string(text))
	input, err := cmd.StdinPipe()
	must(t, err)
	output, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	b, read := &balancer{}, make(chan struct{})
	go func() {
		defer close(read)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			var event balancerEvent
			if json.Unmarshal(lines.Bytes(), &event) == nil {
				b.mu.Lock()
				b.events = append(b.events, event)
				b.mu.Unlock()
			}
		}
	}()
	t.Cleanup(func() {
		_ = input.Close()
		<-read
		_ = cmd.Wait()
	})
	return b
}

// since returns the events of a kind from a time on.
func (b *balancer) since(from time.Time, what string) (events []balancerEvent) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, event := range b.events {
		if event.What == what && !event.At.Before(from) {
			events = append(events, event)
		}
	}
	return events
}
