package mux

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// named returns a Mux that serves connections, and that looks up names with a function.
// Its tests run in real time, as sockets do.
func named(t *testing.T, lookup func(ctx context.Context, host string) ([]string, error)) (m *Mux, port string) {
	t.Helper()
	m, err := Listen(Config{Listen: "127.0.0.1:0", Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	if _, err := m.Serve(KindMessages, func(net.Conn) {}); err != nil {
		t.Fatal(err)
	}
	m.names.lookup = lookup
	_, port, err = net.SplitHostPort(m.Addr())
	if err != nil {
		t.Fatal(err)
	}
	return m, port
}

func dialed(t *testing.T, m *Mux, addr string) error {
	t.Helper()
	conn, err := m.Dial(testkit.Context(t), addr, KindMessages)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// Nodes that have known one another are reached while the name servers do not answer, but not at a name that is gone.
func TestNameServersDown(t *testing.T) {
	t.Parallel()
	type lookup func(context.Context) ([]string, error)
	var answer atomic.Pointer[lookup]
	set := func(next lookup) { answer.Store(&next) }
	set(func(context.Context) ([]string, error) { return []string{"127.0.0.1"}, nil })
	m, port := named(t, func(ctx context.Context, _ string) ([]string, error) { return (*answer.Load())(ctx) })
	if err := dialed(t, m, "node1:"+port); err != nil {
		t.Fatal(err)
	}
	set(func(context.Context) ([]string, error) { return nil, &net.DNSError{Err: "server misbehaving"} })
	if err := dialed(t, m, "node1:"+port); err != nil {
		t.Errorf("the name servers fail: %v", err)
	}
	if err := dialed(t, m, "node2:"+port); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("an unknown node: %v", err)
	}
	set(func(context.Context) ([]string, error) {
		return nil, &net.DNSError{Err: "no such host", IsNotFound: true}
	})
	testkit.Eventually(t, time.Minute, "the name to be gone", func() bool { // a late answer does not count
		return errors.Is(dialed(t, m, "node1:"+port), base.ErrUnavailable)
	})
	set(func(ctx context.Context) ([]string, error) { <-ctx.Done(); return nil, ctx.Err() })
	if err := dialed(t, m, "node1:"+port); err != nil {
		t.Errorf("the name servers are silent: %v", err)
	}
}

// The newest answer of the name servers counts if it comes in time, and else the known address.
func TestNewestAnswerCounts(t *testing.T) {
	if testkit.Simulate(t, TestNewestAnswerCounts) {
		return
	}
	n := newNames()
	defer n.close()
	const inTime, late = freshLookupWait - time.Millisecond, freshLookupWait + time.Millisecond
	known, gone := []string{"127.0.0.1"}, &net.DNSError{Err: "no such host", IsNotFound: true}
	for _, c := range []struct {
		name         string
		after        time.Duration
		ips, want    []string
		err, wantErr error
	}{
		{name: "the first answer", after: late, ips: known, want: known},
		{name: "a failure", after: inTime, err: &net.DNSError{Err: "server misbehaving"}, want: known},
		{name: "gone", after: inTime, err: gone, wantErr: gone},
		{name: "gone, but late", after: late, err: gone, want: known},
	} {
		n.lookup = func(context.Context, string) ([]string, error) { time.Sleep(c.after); return c.ips, c.err }
		if ips, err := n.resolve(t.Context(), "node1"); !slices.Equal(ips, c.want) || !errors.Is(err, c.wantErr) {
			t.Errorf("%s: %v, %v", c.name, ips, err)
		}
		n.wg.Wait()
	}
}

// A name whose first address nothing listens at leads to the next one.
func TestSeveralAddresses(t *testing.T) {
	t.Parallel()
	m, port := named(t, func(_ context.Context, host string) ([]string, error) {
		return map[string][]string{"both": {"::1", "127.0.0.1"}, "service": {"127.0.0.3", "::1", "127.0.0.1"}}[host], nil
	})
	for _, host := range []string{"both", "service"} {
		if err := dialed(t, m, host+":"+port); err != nil {
			t.Error(err)
		}
	}
	if each := m.Each(t.Context(), "both:"+port); each != nil {
		t.Errorf("one node with two families: %v", each)
	}
	each, want := m.Each(t.Context(), "service:"+port), []string{"service:" + port + "@127.0.0.1", "service:" + port + "@127.0.0.3"}
	if !slices.Equal(each, want) {
		t.Fatalf("%v, want %v", each, want)
	}
	if err := dialed(t, m, each[0]); err != nil {
		t.Error(err)
	}
	if err := dialed(t, m, each[1]); err == nil {
		t.Errorf("%s leads to 127.0.0.1", each[1])
	}
}
