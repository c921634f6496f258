package server

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/test/testkit/faultnet"
)

// simWorld runs whole servers in simulated time, each at its own loopback address. Both their HTTP ports and their cluster
// ports are in memory.
type simWorld struct {
	t       *testing.T
	net     *faultnet.Net
	servers []*simServer

	mu        sync.Mutex // protects the fields below
	listeners map[string]*simListener
	apart     map[string]bool // the hosts on one side of the partition
}

// simServer is a machine with a server's command line and disk.
type simServer struct {
	world *simWorld
	name  string
	host  string // empty for the operator, whom no partition affects
	dir   string
	args  []string
	stop  func() // kills the running process

	mu     sync.Mutex // protects the fields below
	log    strings.Builder
	exited error // why the latest process ended by itself
}

func simHost(i int) string { return fmt.Sprint("127.0.0.", i+1) }

func newSimWorld(t *testing.T, seed uint64) *simWorld {
	w := &simWorld{t: t, net: faultnet.New(seed), listeners: map[string]*simListener{}}
	w.net.SetLatency(time.Millisecond)
	t.Cleanup(w.net.Close)
	return w
}

// add adds a machine with a configuration file and flags, and does not start it.
func (w *simWorld) add(file string, flags ...string) *simServer {
	i := len(w.servers)
	s := &simServer{world: w, name: fmt.Sprint("node", i+1), host: simHost(i), dir: w.t.TempDir(), stop: func() {}}
	s.args = append([]string{
		"--config", configIn(w.t, file), "--node-id", s.name, "--listen-address", s.host, "--data-dir", filepath.Join(s.dir, "data"),
		"--backup-root", filepath.Join(s.dir, "backups"), "--monitoring=false", "--memtable-mb=1", "--disk-reserve-mb=-1",
	}, flags...)
	w.servers = append(w.servers, s)
	w.t.Cleanup(func() { s.stop() })
	return s
}

// partition separates these servers from the others. Without any, it heals the network.
func (w *simWorld) partition(side ...int) {
	apart, addresses := map[string]bool{}, []string{}
	for _, i := range side {
		apart[simHost(i)] = true
		addresses = append(addresses, simHost(i)+":9080")
	}
	w.net.Partition(addresses)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.apart = apart
}

// start starts the server with its usual command, after killing it if it runs.
func (s *simServer) start() {
	s.stop()
	cfg, err := parseConfig(s.args, environment())
	s.setExited(err)
	if err != nil {
		return
	}
	cfg.sockets = s
	endpoint := s.world.net.Node(s.host + ":9080")
	ctx, cancel := context.WithCancel(node.WithNetwork(context.Background(), endpoint, endpoint.Addr()))
	var process sync.WaitGroup
	process.Go(func() {
		err := serve(ctx, cfg, logbook.From(slog.New(slog.NewTextHandler(s, nil))), func(ports) {})
		if ctx.Err() == nil {
			s.setExited(err)
		}
		_ = endpoint.Close()
	})
	s.stop = func() {
		endpoint.Cut()
		cancel()
		process.Wait()
	}
}

// wipe kills the server and replaces its disk.
func (s *simServer) wipe() {
	s.stop()
	if err := os.RemoveAll(filepath.Join(s.dir, "data")); err != nil {
		s.world.t.Fatal(err)
	}
}

// Write receives the server's log.
func (s *simServer) Write(line []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(line)
}

func (s *simServer) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func (s *simServer) setExited(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.exited = err
}

func (s *simServer) exitError() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.exited
}

// call sends an operator's request, and decodes a successful response into out unless that is nil.
func (s *simServer) call(method, path, body string, out any) error {
	operator := &simServer{world: s.world}
	client := http.Client{Transport: &http.Transport{DialContext: operator.DialContext, DisableKeepAlives: true}}
	request, err := http.NewRequest(method, "http://"+s.host+":8080"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	switch {
	case err != nil || response.StatusCode != http.StatusOK:
		return errors.Join(err, fmt.Errorf("%s: %s", response.Status, text))
	case out == nil:
		return nil
	}
	return json.Unmarshal(text, out)
}

// Listen implements sockets.
func (s *simServer) Listen(host string, at port) (deadlineListener, error) {
	l := &simListener{addr: &net.TCPAddr{IP: net.ParseIP(host), Port: int(at)}, conns: make(chan net.Conn), closed: make(chan struct{})}
	l.expired = make(chan struct{}, 1)
	s.world.mu.Lock()
	defer s.world.mu.Unlock()
	s.world.listeners[l.addr.String()] = l
	return l, nil
}

// DialContext implements sockets.
func (s *simServer) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	host, _, _ := net.SplitHostPort(address)
	s.world.mu.Lock()
	l := s.world.listeners[address]
	cut := s.host != "" && s.world.apart[s.host] != s.world.apart[host]
	s.world.mu.Unlock()
	if cut {
		return nil, errors.New("no route to host")
	}
	if l != nil {
		client, server := net.Pipe()
		select {
		case l.conns <- server:
			return client, nil
		case <-l.closed:
		case <-ctx.Done():
		}
	}
	return nil, errors.New("connection refused")
}

type simListener struct {
	addr   *net.TCPAddr
	conns  chan net.Conn
	once   sync.Once
	closed chan struct{}
	// expired has an element while the deadline is in the past.
	expired chan struct{}
}

func (l *simListener) Addr() net.Addr { return l.addr }

func (l *simListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	case <-l.expired:
		return nil, os.ErrDeadlineExceeded
	}
}

// SetDeadline supports no deadline, and one in the past for the next Accept.
func (l *simListener) SetDeadline(deadline time.Time) error {
	select {
	case <-l.expired:
	default:
	}
	if !deadline.IsZero() {
		l.expired <- struct{}{}
	}
	return nil
}

func (l *simListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}
