package recovery

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
)

// watchedAsker calls a function before each request to node "0".
type watchedAsker struct {
	asker
	before func(transport.RequestKind)
}

// AskNode implements transport.Router.
func (w watchedAsker) AskNode(ctx context.Context, name string, request []byte) ([]byte, error) {
	if q, err := transport.DecodeRequest(request); err == nil && name == "0" {
		w.before(q.Kind)
	}
	return w.asker.AskNode(ctx, name, request)
}

// takesEntries reports whether a node would begin to apply an entry now.
func (n *node) takesEntries() bool {
	entered := make(chan bool, 1)
	go func() {
		n.Applying().Lock()
		defer n.Applying().Unlock()
		entered <- true
	}()
	synctest.Wait()
	return len(entered) > 0
}

func TestBystander(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(t *testing.T, bystander *node)
		want      error
	}{
		"takes no entries": {func(t *testing.T, n *node) {
			if n.takesEntries() {
				t.Error("the bystander may show more than the leader")
			}
		}, nil},
		"takes itself for the leader": {func(_ *testing.T, n *node) { n.leader, n.term = "1", 0 }, nil},
		"knows a later leader":        {func(_ *testing.T, n *node) { n.leader, n.term = "2", 2 }, base.ErrUnavailable},
		"has started again":           {func(_ *testing.T, n *node) { n.Close(); n.Participant = NewParticipant(n.store, n) }, base.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				leader, bystander := newNode(t), newNode(t)
				leader.leader, bystander.leader = "0", "0"
				leader.apply()
				bystander.apply()
				bystander.Applying().Lock() // an entry hangs in the disk
				defer bystander.Applying().Unlock()
				router := watchedAsker{asker{nodes: []*node{leader, bystander}}, func(kind transport.RequestKind) {
					if kind != transport.SnapshotRelease {
						c.meanwhile(t, bystander)
					}
				}}
				made, err := TakeSnapshot(t.Context(), router, []string{"0", "1"}, 1, "1")
				if !errors.Is(err, c.want) || !bystander.takesEntries() {
					t.Errorf("%v; the bystander goes on: %v", err, bystander.takesEntries())
				}
				if err == nil {
					defer made.Close()
					if !slices.Equal(made.sources[0], []string{"0"}) {
						t.Errorf("the sources are %v", made.sources[0])
					}
				}
			})
		})
	}
}

func TestBystanderOutlivesItsCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, id := newNode(t), base.NewRequestID()
		n.must(n.standBy(id))
		time.Sleep(standByLimit)
		if !n.takesEntries() {
			t.Error("the node still waits")
		}
		if _, err := n.resumeBystander(id); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("a late resume: %v", err)
		}
	})
}

// A node that withdraws breaks its streams, and lets the next ones hang.
func TestExportRemembersABrokenStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []*node{newNode(t), newNode(t)}
		for _, n := range nodes {
			n.leader = "0"
			n.apply()
		}
		c, err := TakeSnapshot(t.Context(), &breaking{asker: asker{nodes: nodes}, busy: 1}, []string{"0", "1"}, 1)
		nodes[0].must(err)
		defer c.Close()
		_, err = c.Export(t.Context(), 0, io.Discard)
		if next := c.failedLast(c.sources[0]); err != nil || next[0] != "1" {
			t.Errorf("the next shard is read from %v; %v", next, err)
		}
	})
}
