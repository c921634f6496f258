package changes

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// modelLog is the log as the replicas of a node see it.
type modelLog struct{ n *node }

// WaitCurrent is a read barrier: the replicas catch up.
func (l modelLog) WaitCurrent(_ context.Context, shards []base.ShardID) error {
	for _, id := range shards {
		l.n.catchUp(l.n.w.groupOf(id), all)
	}
	return nil
}

// WaitRecent returns at once: the replicas may lag.
func (modelLog) WaitRecent(context.Context, []base.ShardID, time.Duration) error { return nil }

func (modelLog) WaitDurable(context.Context, base.ShardID, base.Version) error { return nil }

func (modelLog) ConsistentSnapshots() bool { return false }

func (modelLog) NewestVersion() base.Version { return 0 }

func (l modelLog) Resolved(m *kvfsm.Machine) base.Version {
	switch l.n.w.off {
	case "prepared":
		return m.VisibleClock()
	case "applied":
		return max(m.Resolved(), l.n.w.now)
	}
	return m.Resolved()
}

func (modelLog) Progress(m *kvfsm.Machine) *kvfsm.Progress { return &m.Visible }

// world is the transport.Router of the client.
var _ transport.Router = (*world)(nil)

func (*world) Leader(base.GroupID) string { return "any" }

func (*world) Reader(base.GroupID) string { return "" }

// Ask answers the barrier by which a client finds a leader.
func (*world) Ask(context.Context, func() base.GroupID, []byte) ([]byte, error) { return nil, nil }

func (*world) Stream(context.Context, string, []byte, func([]byte) error) error {
	return errors.ErrUnsupported
}

// AskNode has some node answer, perhaps with a shorter page than it has. Both depend on the request and the step alone, since
// a watch asks the groups in any order.
func (w *world) AskNode(ctx context.Context, _ string, request []byte) ([]byte, error) {
	r, err := transport.DecodeRequest(request)
	w.must(err)
	q, err := decodeQuery(r.Bytes)
	w.must(err)
	q.wait = 0 // nothing comes while the world stands still
	rng := rand.New(rand.NewPCG(w.seed, uint64(w.step)<<16|uint64(q.kind)<<8|uint64(q.shards[0])))
	n := w.nodes[rng.IntN(modelNodes)]
	buf, err := n.service.Handle(ctx, q.append(nil))
	if err != nil {
		return nil, err
	}
	a, err := decodeAnswer(buf)
	w.must(err)
	switch w.off {
	case "before":
		n.lookAgain(q, a)
	case "newer":
		n.addNewer(q, a)
	case "scanned":
		if q.kind == askChanges && w.asking.watch.at.Scanning {
			a.changes, a.reached = nil, base.Position{Version: q.to}
		}
	}
	if len(a.changes) > 1 && rng.IntN(3) == 0 {
		a.shorten(q, 1+rng.IntN(len(a.changes)-1))
	}
	return a.append(nil), nil
}

// shorten leaves so many changes or items in a page, as storage.Changes and storage.PageRequest do.
func (a *answer) shorten(q *query, n int) {
	last, next := a.changes[n-1], a.changes[n]
	a.changes = a.changes[:n]
	switch {
	case q.kind == askItems:
		a.more, a.reached.Key = true, last.Key
	case last.Version < next.Version:
		a.reached = base.Position{Version: next.Version - 1}
	default:
		a.reached = last.Position()
	}
}

// lookAgain leaves out that the resolved version is read before the changes: entries are applied in between.
func (n *node) lookAgain(q *query, a *answer) {
	if q.kind == askBegin || q.kind == askItems || !a.reached.Key.IsZero() {
		return
	}
	to := base.Version(never)
	for _, id := range q.shards {
		g := n.w.groupOf(id)
		n.catchUp(g, 3)
		to = min(to, n.groups[g.id].Machine(id).Resolved())
	}
	if q.to != 0 {
		to = min(to, q.to)
	}
	a.reached.Version = max(a.reached.Version, to)
}

// addNewer leaves out that a page has no items that are newer than the position of the watch.
func (n *node) addNewer(q *query, a *answer) {
	if q.kind != askItems {
		return
	}
	a.changes = a.changes[:0]
	page, err := n.service.cfg.Reader.Store.NewSnapshot()
	n.w.must(err)
	defer func() { n.w.must(page.Close()) }()
	scan := page.ScanShards(q.shards, storage.PageRequest{Range: q.rng.After(q.after.Key, false), Now: uint64(n.w.now)})
	defer scan.Close()
	items, _, err := scan.Page(context.Background(), pageItems)
	n.w.must(err)
	for _, it := range items {
		a.changes = append(a.changes, changeOf(it))
	}
}

// poll is a turn of hub.run.
func (w *world) poll(h *hub) {
	q := h.next()
	a, err := w.client.ask(context.Background(), q)
	if err != nil {
		return
	}
	h.handleAnswer(a, time.Now())
	if w.off != "least" || w.finishing {
		return
	}
	for _, other := range w.client.hubs {
		if other.at.Version < h.at.Version {
			other.at = h.at
		}
	}
}
