package client

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
)

const playedShards = 30

// playedCluster is a cluster whose node i listens on port i+1. A shard has its replicas on three consecutive nodes.
type playedCluster struct {
	nodes    int
	shift    int                                                     // moves all replicas
	fault    func(node int, r *http.Request) (*http.Response, error) // returns nil, nil for a normal response
	balanced bool                                                    // every address leads to all nodes in turn
	old      bool                                                    // reports no placement for batches

	primary   string // of the call in progress
	arrivals  []int  // nodes, in order
	forwarded int    // arrivals at a node without a replica
	ids       []string
}

func (p *playedCluster) holders(primary string) []int {
	first := int(xxhash.Sum64String(primary)%playedShards) + p.shift
	return []int{first % p.nodes, (first + 1) % p.nodes, (first + 2) % p.nodes}
}

func (p *playedCluster) serve(r *http.Request) (resp *http.Response, err error) {
	if r.URL.Path == "/healthz" { // concurrent, and no call; without any response, the client's timeouts apply
		return nil, errors.New("not played")
	}
	port, _ := strconv.Atoi(r.URL.Port())
	node, holders := port-1, p.holders(p.primary)
	if p.balanced {
		node = len(p.arrivals) % p.nodes
	}
	p.arrivals, p.ids = append(p.arrivals, node), append(p.ids, r.Header[strings.ToLower("Idempotency-Key")]...)
	if !slices.Contains(holders, node) {
		p.forwarded++
	}
	if p.fault != nil {
		if resp, err = p.fault(node, r); err != nil {
			return nil, err
		}
	}
	if resp == nil {
		resp = playedAnswer(200, `{"version":2,"results":[{"version":2}]}`)
	}
	if !p.old || r.URL.Path != "/api/multiput" {
		shard := xxhash.Sum64String(p.primary) % playedShards
		resp.Header.Set(placeHeader, fmt.Sprintf("shard=%d/%d; node=n%d; nodes=n%d n%d n%d", shard, playedShards, node, holders[0], holders[1], holders[2]))
	}
	return resp, nil
}

type playedCall func(ctx context.Context, c *Client, key Key) error

func callGet(ctx context.Context, c *Client, key Key) error {
	_, err := c.Get(ctx, key)
	return err
}

func callBatch(ctx context.Context, c *Client, key Key) error {
	_, err := c.MultiPut(ctx, []Op{PutOp(key, nil)})
	return err
}

const callsPerRound = 600

// round makes one call for each of many primaries, and counts only these.
func (p *playedCluster) round(t *testing.T, c *Client, call playedCall) {
	t.Helper()
	p.arrivals, p.forwarded = nil, 0
	for i := range callsPerRound {
		p.primary = fmt.Sprint("p", i)
		if err := call(t.Context(), c, K(p.primary, "")); err != nil && !errors.Is(err, ErrNotFound) {
			t.Fatal(err)
		}
	}
}

// one makes a single call, and records only its requests.
func (p *playedCluster) one(ctx context.Context, c *Client, call playedCall) error {
	p.primary, p.arrivals, p.ids, p.forwarded = "p0", nil, nil, 0
	return call(ctx, c, K(p.primary, ""))
}

func (p *playedCluster) count(node int) (n int) {
	for _, at := range p.arrivals {
		if at == node {
			n++
		}
	}
	return n
}

// warm returns a client of the first servers of the cluster that has made a round of calls.
func (p *playedCluster) warm(t *testing.T, servers int, call playedCall) *Client {
	t.Helper()
	c := played(t, servers, Options{}, p.serve)
	p.round(t, c, call)
	return c
}

func (p *playedCluster) wantEvenAndDirect(t *testing.T) {
	t.Helper()
	if p.forwarded != 0 || len(p.arrivals) != callsPerRound {
		t.Errorf("%d of %d requests were forwarded", p.forwarded, len(p.arrivals))
	}
	for node := range p.nodes {
		if n, even := p.count(node), callsPerRound/p.nodes; n < even/2 || n > even*3/2 {
			t.Errorf("node %d got %d requests, want about %d", node, n, even)
		}
	}
}

func TestRoutingSpreadsCallsOverReplicas(t *testing.T) {
	p := &playedCluster{nodes: 10}
	c := p.warm(t, 10, callBatch)
	if p.forwarded > playedShards+p.nodes {
		t.Errorf("learning took %d forwarded requests, want at most one per shard and server", p.forwarded)
	}
	p.round(t, c, callBatch)
	p.wantEvenAndDirect(t)

	p.shift = 4
	if p.round(t, c, callBatch); p.forwarded > playedShards {
		t.Errorf("%d requests were forwarded after the replicas moved, want at most one per shard", p.forwarded)
	}
	p.round(t, c, callBatch)
	p.wantEvenAndDirect(t)
}

func TestRoutingLearnsFromErrors(t *testing.T) {
	p := &playedCluster{nodes: 6, fault: func(int, *http.Request) (*http.Response, error) {
		return playedAnswer(404, `{"error":{"code":"not_found","message":"not found"}}`), nil
	}}
	p.round(t, p.warm(t, 6, callGet), callGet)
	p.wantEvenAndDirect(t)
}

func TestRoutingStaysOnOneOfThreeNodes(t *testing.T) {
	p := &playedCluster{nodes: 3}
	if p.warm(t, 3, callBatch); p.count(0) != callsPerRound {
		t.Errorf("the first server got %d of %d requests", p.count(0), callsPerRound)
	}
}

func TestRoutingWithSomeAddresses(t *testing.T) {
	p := &playedCluster{nodes: 10}
	p.round(t, p.warm(t, 2, callGet), callGet)
	unreachable := 0
	for i := range callsPerRound {
		if slices.Min(p.holders(fmt.Sprint("p", i))) >= 2 {
			unreachable++
		}
	}
	if p.forwarded != unreachable || p.count(0)+p.count(1) != callsPerRound {
		t.Errorf("%d requests were forwarded, want %d; the two servers got %d and %d", p.forwarded, unreachable, p.count(0), p.count(1))
	}
}

func TestRoutingWithOlderServers(t *testing.T) {
	p := &playedCluster{nodes: 6, old: true}
	c := p.warm(t, 6, callBatch)
	if p.count(0) != callsPerRound {
		t.Errorf("without any placement, the first server got %d of %d requests", p.count(0), callsPerRound)
	}
	p.round(t, c, callGet)
	p.round(t, c, callBatch)
	p.wantEvenAndDirect(t)
}

func TestRoutingBehindALoadBalancer(t *testing.T) {
	p := &playedCluster{nodes: 6, balanced: true}
	if p.round(t, p.warm(t, 2, callBatch), callBatch); len(p.arrivals) != callsPerRound {
		t.Errorf("%d requests for %d calls", len(p.arrivals), callsPerRound)
	}
}

// A write tries the other replicas first and every server once, always with the same request ID.
func TestFailoverPrefersReplicas(t *testing.T) {
	p := &playedCluster{nodes: 6}
	c := p.warm(t, 6, callBatch)
	p.fault = func(int, *http.Request) (*http.Response, error) {
		if len(p.arrivals) < p.nodes {
			return nil, io.ErrUnexpectedEOF
		}
		return nil, nil
	}
	if err := p.one(t.Context(), c, callBatch); err != nil {
		t.Fatal(err)
	}
	sorted := func(nodes []int) []int { return slices.Sorted(slices.Values(nodes)) }
	if !slices.Equal(sorted(p.arrivals[:3]), sorted(p.holders("p0"))) || !slices.Equal(sorted(p.arrivals), []int{0, 1, 2, 3, 4, 5}) {
		t.Errorf("tried %v; the replicas are on %v", p.arrivals, p.holders("p0"))
	}
	if len(p.ids) != p.nodes || len(slices.Compact(p.ids)) != 1 {
		t.Errorf("request IDs: %q", p.ids)
	}
}

// A batch without a request ID is not resent, but the next one goes to another server.
func TestUnrepeatableWriteAvoidsAFailedServer(t *testing.T) {
	independent := func(ctx context.Context, c *Client, key Key) error {
		_, err := c.MultiPut(ctx, []Op{PutOp(key, nil)}, Independent())
		return err
	}
	for _, nodes := range []int{3, 6} {
		p := &playedCluster{nodes: nodes}
		c := p.warm(t, nodes, callGet)
		p.fault = func(int, *http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF }
		if err := p.one(t.Context(), c, independent); !errors.Is(err, ErrIndeterminate) || len(p.arrivals) != 1 {
			t.Fatalf("%v after requests to %v", err, p.arrivals)
		}
		failed := p.arrivals[0]
		p.fault = nil
		if err := p.one(t.Context(), c, independent); err != nil || p.arrivals[0] == failed || p.forwarded != 0 {
			t.Errorf("%d nodes: %v after a request to %v; %d had failed", nodes, err, p.arrivals, failed)
		}
	}
}

// A client that only writes finds its way back to servers that have crashed or hung.
func TestRoutingRecoversAfterFailures(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			p := &playedCluster{nodes: 6}
			c := p.warm(t, 6, callBatch)
			for down := range p.nodes {
				p.fault = func(node int, r *http.Request) (*http.Response, error) {
					if node != down {
						return nil, nil
					} else if hangs {
						<-r.Context().Done()
					}
					return nil, io.ErrUnexpectedEOF
				}
				if p.round(t, c, callBatch); p.count(down) != 1 || p.forwarded != 0 {
					t.Errorf("hangs=%v: the failed node %d got %d requests, and %d were forwarded", hangs, down, p.count(down), p.forwarded)
				}
				p.fault = nil
				if time.Sleep(quickProbeInterval); hangs {
					time.Sleep(rareProbeInterval)
				}
				p.round(t, c, callBatch)
				p.wantEvenAndDirect(t)
			}
		})
	}
}

// One missed deadline does not exclude a server for good, and probing it while it hangs does not fail a call.
func TestRoutingWithShortDeadlines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hasty := func(ctx context.Context, c *Client, key Key) error {
			ctx, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
			defer cancel()
			return callGet(ctx, c, key)
		}
		p := &playedCluster{nodes: 6}
		c := p.warm(t, 6, hasty)
		_ = p.one(t.Context(), c, hasty)
		stopped := p.arrivals[0]
		p.fault = func(node int, r *http.Request) (*http.Response, error) {
			if node != stopped {
				return nil, nil
			}
			<-r.Context().Done()
			return nil, context.Cause(r.Context())
		}
		if err := p.one(t.Context(), c, hasty); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		time.Sleep(probeInterval)
		if p.round(t, c, hasty); p.count(stopped) != 1 {
			t.Errorf("the stopped server got %d probes, want 1", p.count(stopped))
		}
		p.fault = nil
		time.Sleep(probeInterval)
		p.round(t, c, hasty)
		p.wantEvenAndDirect(t)
	})
}

// Neither overload nor a canceled call takes a server out of the rotation.
func TestRoutingKeepsWorkingServers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &playedCluster{nodes: 6}
		c := p.warm(t, 6, callGet)
		ctx, cancel := context.WithCancel(t.Context())
		p.fault = func(int, *http.Request) (*http.Response, error) {
			if len(p.arrivals) < p.nodes {
				return playedAnswer(503, `{"error":{"code":"overloaded","message":"overloaded"}}`), nil
			}
			cancel()
			return nil, context.Canceled
		}
		if err := p.one(ctx, c, callGet); !errors.Is(err, context.Canceled) {
			t.Fatal(err)
		}
		p.fault = nil
		p.round(t, c, callGet)
		p.wantEvenAndDirect(t)
	})
}
