package server

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base/outside"
)

// fill admits connections until one is refused, and returns the others. They have no sockets, so any limit can be tried.
func fill(clients *clientConns, port clientPort, limit int) (conns []net.Conn) {
	for {
		conn := clients.admit(new(net.TCPConn), port, limit)
		if conn == nil {
			return conns
		}
		conns = append(conns, conn)
	}
}

func TestReserveFollowsTheDataFiles(t *testing.T) {
	for _, c := range []struct {
		limit     int
		dataFiles int
		redis     int
		api       int
	}{
		{4096, 0, 3584, 256},
		{4096, 300, 3284, 256},
		{4096, 50_000, 2560, 256},
		{1024, 0, 704, 64},
		{1024, 50_000, 619, 64},
		{65536, 0, 60416, 1024},
		{65536, 2500, 57916, 1024},
		{65536, 50_000, 47872, 1024},
	} {
		clients := &clientConns{dataFiles: c.dataFiles}
		redis := fill(clients, redisClients, c.limit)
		api := fill(clients, apiClients, c.limit)
		if len(redis) != c.redis || len(api) != c.api {
			t.Errorf("%+v: %d Redis and %d API connections", c, len(redis), len(api))
		}
		for range 2 {
			_ = api[0].Close() // it has no socket
		}
		if again := fill(clients, apiClients, c.limit); len(again) != 1 {
			t.Errorf("%+v: a closed connection made room for %d", c, len(again))
		}
	}
}

// While a leak takes every connection that it can get, a growing store always has its descriptors, and the operator can connect.
func TestGrowingDataReclaimsDescriptors(t *testing.T) {
	const (
		limit         = 4096
		mostOpenFiles = limit / 4
	)
	var clients clientConns
	oldest := fill(&clients, redisClients, limit)[0]
	for files := 0; files < 2000; files += 10 {
		clients.setDataFiles(files)
		if closed := clients.shed(limit, false); closed > 0 && files < 350 {
			t.Fatalf("%d connections are closed for only %d files", closed, files)
		}
		if left := limit - clients.count() - min(files, mostOpenFiles); left < baseDescriptors/2 {
			t.Fatalf("with %d files, %d descriptors are left for logs and peers", files, left)
		}
		operator := clients.admit(new(net.TCPConn), apiClients, limit)
		if operator == nil {
			t.Fatalf("with %d files, the operator is locked out", files)
		}
		_ = operator.Close() // it has no socket
		fill(&clients, redisClients, limit)
	}
	if clients.open[redisClients].Front().Value != oldest {
		t.Error("the oldest connection was closed")
	}
}

// If something else has used up the margin, clients give back what the cache could need, and no more.
func TestExhaustionReclaimsDescriptors(t *testing.T) {
	const limit = 4096
	var clients clientConns
	fill(&clients, redisClients, limit)
	fill(&clients, apiClients, limit)
	var closed []int
	for range 6 {
		closed = append(closed, clients.shed(limit, true))
	}
	if !slices.Equal(closed, []int{256, 256, 256, 256, 0, 0}) || clients.crowded(limit) || clients.open[apiClients].Len() != 256 {
		t.Errorf("closed %v; %d API connections are left", closed, clients.open[apiClients].Len())
	}
}

func TestShedConnectionsAreClosed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	socket, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	var clients clientConns
	_ = fill(&clients, redisClients, 4096)[0].Close() // it has no socket
	newest := clients.admit(socket.(*net.TCPConn), redisClients, 4096)
	clients.shed(4096, true)
	if _, err := newest.Write([]byte("x")); !errors.Is(err, net.ErrClosed) {
		t.Errorf("a write returns %v", err)
	}
}

// The server finds new data files by itself, and says that it has closed connections for them.
func TestServerRecountsItsDataFiles(t *testing.T) {
	descriptors := descriptorLimit()
	if descriptors < 4096 || descriptors > 1<<20 {
		t.Skipf("a limit of %d descriptors has no room for a margin, or takes long to fill", descriptors)
	}
	var s *server
	newAPI(t, func(opened *server) { s = opened })
	fill(&s.clients, apiClients, descriptors)
	budget := descriptorBudget{limit: descriptors}
	for _, files := range []int{0, budget.margin()} {
		s.reclaimDescriptors(t.Context(), outside.NewLatest(files, func() (int, error) { return files, nil }))
		budget.dataFiles = files
		if alert := s.refusals.alert(); s.clients.count() != budget.forClients() || (alert != "") != (files > 0) {
			t.Errorf("with %d files, %d connections are left, want %d; the alert is %q", files, s.clients.count(), budget.forClients(), alert)
		}
	}
}

func TestUnreachableConnectionLimitsAreNoted(t *testing.T) {
	for _, c := range []struct {
		limit     int
		dataFiles int
		args      string
		want      []string
	}{
		{4096, 0, "", nil},
		{4096, 0, "--redis-port=6379", []string{"--redis-max-connections is 10000, but the limit of 4096 file descriptors leaves room for 3584 "}},
		{4096, 0, "--redis-port=6379 --redis-max-connections=3584", nil},
		{4096, 100, "--redis-port=6379 --redis-max-connections=3584", []string{"leaves room for 3484 "}},
		{1024, 0, "", []string{"--max-connections is 1000, but the limit of 1024 file descriptors leaves room for 768 "}},
		{65536, 0, "--redis-port=6379", nil},
		{0, 0, "--redis-port=6379", nil},
	} {
		dir := t.TempDir()
		cfg, err := parseConfig(append(strings.Fields(c.args), "--data-dir", dir), environment())
		err = errors.Join(err, os.Mkdir(filepath.Join(dir, "data"), 0o700))
		for i := range c.dataFiles {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, "data", strconv.Itoa(i)+".sst"), nil, 0o600))
		}
		budget := cfg.storedBudget()
		budget.limit = c.limit
		if notes := cfg.descriptorNotes(budget); err != nil || !slices.EqualFunc(notes, c.want, strings.Contains) {
			t.Errorf("%+v: %q, %v", c, notes, err)
		}
	}
}
