package recovery

import (
	"bytes"
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cespare/xxhash/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// node is a store with one shard that applies entries.
type node struct {
	*Participant
	t       *testing.T
	store   *storage.Store
	machine *kvfsm.Machine
	moved   func() bool // whether the shard has been removed; nil = it has not
	leader  string
	term    uint64
}

func newNode(t *testing.T) *node {
	store, err := storage.Open(storage.Config{Dir: "/db", FS: vfs.NewMem(), Shards: 1, Durability: storage.Volatile, DiskReserveBytes: -1})
	if err != nil {
		t.Fatal(err)
	}
	n := &node{t: t, store: store, term: 1}
	if n.machine, err = kvfsm.Open(store, 0, 0); err != nil {
		t.Fatal(err)
	}
	n.Participant = NewParticipant(store, n)
	t.Cleanup(func() {
		n.Close()
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

// Machines implements Replicas.
func (n *node) Machines() map[base.ShardID]*kvfsm.Machine {
	if n.moved != nil && n.moved() {
		return nil
	}
	return map[base.ShardID]*kvfsm.Machine{0: n.machine}
}

// Passed implements Replicas.
func (n *node) Passed(base.GroupID) uint64 { return 0 }

// ToldBeyond implements Replicas.
func (n *node) ToldBeyond(base.GroupID, uint64) []string { return nil }

// Leader implements Replicas.
func (n *node) Leader(base.GroupID) (string, uint64) { return n.leader, n.term }

// apply applies one entry as raftnode does.
func (n *node) apply() {
	n.t.Helper()
	n.Applying().Lock()
	defer n.Applying().Unlock()
	index := n.machine.Index() + 1
	e := &logentry.Entry{Origin: 1, Sequence: index, Commands: []logentry.Command{
		{Writes: []base.Write{{Key: base.K("a", ""), Value: []byte{byte(index)}}}},
	}}
	b := n.store.NewBatch()
	defer b.Release()
	if _, err := n.machine.ApplyEntry(b, e, index); err != nil {
		n.t.Error(err)
	}
	if err := errors.Join(b.Apply(), b.Wait()); err != nil {
		n.t.Error(err)
	}
	n.machine.Publish()
}

// paused reports whether entries have to wait.
func (n *node) paused() bool {
	n.applying.mu.Lock()
	free := n.applying.pauses == 0
	n.applying.mu.Unlock()
	return !free
}

func (n *node) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func TestPauseHoldsUntilResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		id := base.NewRequestID()
		n.apply()
		n.must(n.Pause(t.Context(), id, pauseLimit))
		applied := make(chan struct{})
		go func() { n.apply(); close(applied) }()
		if !n.paused() {
			t.Error("the node was not paused")
		}
		states, err := n.Resume(id)
		n.must(err)
		<-applied
		if len(states) != 1 || states[0].Applied != 1 {
			t.Errorf("the snapshot has %+v", states)
		}
		n.apply()
		var got, want bytes.Buffer
		_, err = n.parts[id].snap.Export(t.Context(), 0, &want)
		n.must(err)
		e := export{w: &got, written: xxhash.New()}
		n.must(n.Export(t.Context(), id, 0, e.take))
		if got.Len() != want.Len() || e.end == nil || e.end.Bytes != uint64(want.Len()) {
			t.Errorf("exported %d bytes, the shard has %d; the end says %+v", got.Len(), want.Len(), e.end)
		}
		n.Release(id)
		n.Release(id)
		if err := n.Export(t.Context(), id, 0, e.take); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("exported what was released: %v", err)
		}
	})
}

// A node that gets no Resume goes on by itself, and a late Resume is refused.
func TestPausedNodesGoOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		id := base.NewRequestID()
		n.must(n.Pause(t.Context(), id, pauseLimit))
		if !n.paused() {
			t.Error("the node was not paused")
		}
		time.Sleep(pauseLimit)
		synctest.Wait()
		if n.paused() {
			t.Error("the node does not go on")
		}
		if _, err := n.Resume(id); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("resumed a node that has gone on: %v", err)
		}
		if _, err := n.Resume(base.NewRequestID()); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("resumed for a snapshot that was not begun: %v", err)
		}
	})
}

func TestParticipantIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		var ids []base.RequestID
		for range maxParts {
			id := base.NewRequestID()
			n.must(n.Pause(t.Context(), id, pauseLimit))
			if err := n.Pause(t.Context(), id, pauseLimit); !errors.Is(err, base.ErrUnavailable) {
				t.Errorf("begun twice: %v", err)
			}
			_, err := n.Resume(id)
			n.must(err)
			ids = append(ids, id)
		}
		if err := n.Pause(t.Context(), base.NewRequestID(), pauseLimit); !errors.Is(err, base.ErrOverloaded) {
			t.Errorf("one snapshot too many: %v", err)
		}
		n.Release(ids[0])
		n.must(n.Pause(t.Context(), base.NewRequestID(), pauseLimit))
		n.Close() // of a paused node
		if n.paused() {
			t.Error("closing does not resume")
		}
		if err := n.Pause(t.Context(), base.NewRequestID(), pauseLimit); !errors.Is(err, base.ErrClosed) {
			t.Errorf("froze a closed node: %v", err)
		}
		if n.paused() {
			t.Error("a refused pause holds")
		}
	})
}

func TestViewsHaveALimitOfTheirOwn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		for range maxViewParts {
			id := base.NewRequestID()
			_, err := n.pause(t.Context(), id, pauseLimit, true)
			n.must(err)
			_, err = n.Resume(id)
			n.must(err)
		}
		if _, err := n.pause(t.Context(), base.NewRequestID(), pauseLimit, true); !errors.Is(err, base.ErrOverloaded) {
			t.Errorf("one view too many: %v", err)
		}
		n.must(n.Pause(t.Context(), base.NewRequestID(), pauseLimit))
	})
}

// A shard that is removed while the node takes its part is not in it.
func TestMovingShardsAreNotInTheSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		calls := 0
		n.moved = func() bool { calls++; return calls > 1 }
		id := base.NewRequestID()
		answer, err := n.HandleRequest(t.Context(), &transport.Request{Kind: transport.SnapshotPause, ID: id})
		n.must(err)
		if answer != nil {
			t.Errorf("pause answers %x", answer)
		}
		answer, err = n.HandleRequest(t.Context(), &transport.Request{Kind: transport.SnapshotResume, ID: id})
		n.must(err)
		if states, err := transport.DecodeStatus(answer); err != nil || len(states) != 0 {
			t.Errorf("the snapshot has %+v, %v", states, err)
		}
	})
}

// The coordinator has given up before the entry that Pause waits for is applied.
func TestLatePauseIsNone(t *testing.T) {
	n := newNode(t)
	ctx, cancel := context.WithCancel(t.Context())
	applying := n.Applying()
	applying.Lock()
	paused := make(chan error)
	go func() { paused <- n.Pause(ctx, base.NewRequestID(), pauseLimit) }()
	cancel()
	applying.Unlock()
	if err := <-paused; !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("paused after the coordinator has given up: %v", err)
	}
	if n.paused() || len(n.parts) > 0 {
		t.Error("a late pause holds")
	}
}

// asker sends requests to nodes by their position in a list, "0" and so on.
type asker struct {
	transport.Router // for the methods that are not called
	nodes            []*node
}

func (a asker) node(name string) *node { return a.nodes[name[0]-'0'] }

// AskNode implements transport.Router.
func (a asker) AskNode(ctx context.Context, name string, request []byte) ([]byte, error) {
	q, err := transport.DecodeRequest(request)
	if err != nil {
		return nil, err
	}
	n := a.node(name)
	if q.Kind == transport.Status {
		return transport.AppendStatus(nil, []transport.ReplicaStatus{{Replica: 1, LeaderNode: n.leader, Term: n.term}}), nil
	}
	return n.HandleRequest(ctx, q)
}

// Stream implements transport.Router.
func (a asker) Stream(ctx context.Context, name string, request []byte, yield func([]byte) error) error {
	q, err := transport.DecodeRequest(request)
	if err != nil {
		return err
	}
	return a.node(name).Export(ctx, q.ID, q.Shard, yield)
}

// A node keeps its part as long as the snapshot is open, also if it is not read.
func TestOpenSnapshotsAreKept(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.leader = "0"
		n.apply()
		c := &Snapshot{router: asker{nodes: []*node{n}}, id: base.NewRequestID(), nodes: []string{"0"}}
		n.must(c.take(t.Context(), 1))
		c.renewLeases(renewInterval)
		time.Sleep(3 * n.lease)
		_, err := c.Export(t.Context(), 0, io.Discard)
		n.must(err)
		c.Close()
		if len(n.parts) > 0 {
			t.Error("a closed snapshot is kept")
		}
	})
}

// breaking is a router whose first streams break after two pieces.
type breaking struct {
	asker
	breaks int
	busy   int  // streams that are refused at once
	hangs  bool // no stream ever sends a piece
	spoils bool // and the later ones begin with other bytes
}

// Stream implements transport.Router.
func (b *breaking) Stream(ctx context.Context, name string, request []byte, yield func([]byte) error) error {
	if b.busy--; b.busy >= 0 {
		return base.ErrOverloaded
	}
	if b.hangs {
		<-ctx.Done()
		return base.ContextEndedError(ctx)
	}
	pieces := 0
	b.breaks--
	return b.asker.Stream(ctx, name, request, func(piece []byte) error {
		if pieces++; pieces > 2 && b.breaks >= 0 {
			return base.ErrUnavailable
		}
		if pieces == 1 && b.breaks < 0 && b.spoils {
			piece = slices.Clone(piece)
			piece[len(piece)-1]++
		}
		return yield(piece)
	})
}

func TestExportGoesOnAfterABreak(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode(t)
		n.leader = "0"
		n.apply()
		b := n.store.NewBatch()
		for i := range 8 {
			b.Put(0, base.K("b", string(rune('a'+i))), storage.Record{Version: 1, Value: bytes.Repeat([]byte{byte(i)}, pieceBytes/2)})
		}
		n.must(errors.Join(b.Apply(), b.Wait()))
		b.Release()
		router := &breaking{asker: asker{nodes: []*node{n}}}
		c, err := TakeSnapshot(t.Context(), router, []string{"0"}, 1)
		n.must(err)
		defer c.Close()
		var want, got bytes.Buffer
		_, err = c.Export(t.Context(), 0, &want)
		n.must(err)
		router.breaks, router.busy = 3, 2
		if _, err := c.Export(t.Context(), 0, &got); err != nil || router.breaks >= 0 || !bytes.Equal(got.Bytes()[storage.StreamHeaderBytes:], want.Bytes()[storage.StreamHeaderBytes:]) {
			t.Errorf("%d of %d bytes, %v", got.Len(), want.Len(), err)
		}
		for _, router.spoils = range []bool{false, true} {
			if router.breaks = 1000; router.spoils {
				router.breaks = 1
			}
			if _, err := c.Export(t.Context(), 0, io.Discard); !errors.Is(err, base.ErrUnavailable) {
				t.Errorf("with other bytes %v: %v", router.spoils, err)
			}
		}
		router.hangs = true
		long, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if _, err := c.Export(long, 0, io.Discard); !errors.Is(err, base.ErrUnavailable) || long.Err() != nil {
			t.Errorf("from a node that hangs: %v", err)
		}
	})
}

// A replica without a single entry may lack what the leader has from before its log.
func TestEmptyReplicasDoNotCount(t *testing.T) {
	empty, leader := newNode(t), newNode(t)
	for _, n := range []*node{empty, leader} {
		n.leader = "1"
	}
	c, err := TakeSnapshot(t.Context(), asker{nodes: []*node{empty, leader}}, []string{"0", "1"}, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if sources := c.sources[0]; len(sources) != 1 || sources[0] != "1" {
		t.Errorf("the shard is taken from %v", sources)
	}
}

// Closing a node ends its exports, however much is left.
func TestCloseEndsExport(t *testing.T) {
	n := newNode(t)
	b := n.store.NewBatch()
	for i := range 100 {
		b.Put(0, base.K("a", string(rune(i))), storage.Record{Version: 1, Value: make([]byte, 16*pieceBytes/100)})
	}
	n.must(errors.Join(b.Apply(), b.Wait()))
	b.Release()
	id := base.NewRequestID()
	n.must(n.Pause(t.Context(), id, pauseLimit))
	pieces := 0
	err := n.Export(t.Context(), id, 0, func([]byte) error {
		pieces++
		n.Close()
		return nil
	})
	if err == nil || pieces > 8 {
		t.Errorf("%d pieces were sent by a closed node: %v", pieces, err)
	}
}

// A block of any size is sent in pieces that fit into a message between nodes.
func TestPiecesOfALargeBlock(t *testing.T) {
	sent := 0
	w := pieceWriter{send: func(piece []byte) error {
		if sent += len(piece) - len(transport.BeginStreamPiece(nil)); len(piece) > 3*pieceBytes {
			t.Errorf("a piece of %d bytes", len(piece))
		}
		return nil
	}}
	n, err := w.Write(make([]byte, 5*pieceBytes+1))
	if err = errors.Join(err, w.flush()); err != nil || n != 5*pieceBytes+1 || sent != n {
		t.Errorf("%d bytes written, %d sent, %v", n, sent, err)
	}
}

// oneHangs is a router through which the streams of node "0" never send a piece.
type oneHangs struct{ asker }

// Stream implements transport.Router.
func (h oneHangs) Stream(ctx context.Context, name string, request []byte, yield func([]byte) error) error {
	if name == "0" {
		<-ctx.Done()
		return base.ContextEndedError(ctx)
	}
	return h.asker.Stream(ctx, name, request, yield)
}

// A backup waits for a node that hangs once, not for each shard.
func TestExportRemembersASilentNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		nodes := []*node{newNode(t), newNode(t)}
		for _, n := range nodes {
			n.leader = "0"
			n.apply()
		}
		c, err := TakeSnapshot(t.Context(), oneHangs{asker{nodes: nodes}}, []string{"0", "1"}, 1)
		nodes[0].must(err)
		defer c.Close()
		began := time.Now()
		for range 3 {
			_, err := c.Export(t.Context(), 0, io.Discard)
			nodes[0].must(err)
		}
		if took := time.Since(began); took < exportIdleTimeout || took >= 2*exportIdleTimeout {
			t.Errorf("three streams from %v took %v", c.sources[0], took)
		}
	})
}
