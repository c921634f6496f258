package changes

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/replication/internal/reads"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/shard"
	"github.com/distributedcache/cache/storage"
)

const (
	modelNodes  = 3
	modelShards = 4
	keysOfShard = 3
	maxSkew     = 25      // of a clock, in microseconds; a step of the model takes two on average
	never       = 1 << 60 // a version that no clock reaches
	all         = 1 << 30 // entries of a log
)

// world is a cluster that stands still between the steps of a test. The state machines, the stores and the watches are those of
// the product; the logs, the clocks and the network are fakes. One guard may be left out, by the fakes alone.
type world struct {
	t    *testing.T
	off  string // the guard that is left out; "" = none
	seed uint64
	rng  *rand.Rand
	step int

	now  base.Version // the time, in microseconds
	skew [modelNodes]int

	nodes   [modelNodes]*node // the first one is always up to date
	groups  []*group
	made    int // groups so far
	keys    [modelShards][]base.Key
	txns    uint64
	open    []func() // the next steps of transactions
	lineage uint32
	backup  []savedGroup
	saved   map[base.Version][]base.Key // together, at the time of the backup

	client    *Service // of a node without replicas, on which all watches are
	readers   []*reader
	asking    *reader
	changes   map[change]outcome
	together  map[base.Version][]base.Key // puts of a transaction
	finishing bool
	fault     string
}

// change is a write as its caller knows it.
type change struct {
	key     base.Key
	version base.Version
}

type outcome struct {
	put  bool
	step int // when the caller was answered
}

// group is the log of a raft group: its entries are committed.
type group struct {
	id     base.GroupID
	shards []base.ShardID
	leader int    // the node whose clock stamps the commands
	first  uint64 // the index before that of the first entry
	log    []entry
}

type entry struct {
	bytes []byte
	twist func(*storage.Batch, base.Version) // by which a guard is left out; nil = none
}

func (g *group) last() uint64 { return g.first + uint64(len(g.log)) }

type savedGroup struct {
	group
	image []byte
}

// node has a replica of each group.
type node struct {
	w       *world
	store   *storage.Store
	service *Service
	groups  map[base.GroupID]*kvfsm.GroupMachine
}

func newWorld(t *testing.T, seed uint64, off string) *world {
	w := &world{
		t: t, off: off, seed: seed, rng: rand.New(rand.NewPCG(seed, 7)), now: 1000, lineage: 1,
		changes: map[change]outcome{}, together: map[base.Version][]base.Key{},
	}
	for i := range w.nodes {
		store, err := storage.Open(storage.Config{
			Dir: "/db", FS: vfs.NewMem(), Shards: modelShards, Durability: storage.Volatile, DiskReserveBytes: -1, MemTableBytes: 1 << 20, ReadCacheBytes: -1,
		})
		w.must(err)
		n := &node{w: w, store: store, groups: map[base.GroupID]*kvfsm.GroupMachine{}}
		n.service = w.newService(n)
		w.nodes[i], w.skew[i] = n, w.rng.IntN(2*maxSkew+1)-maxSkew
	}
	w.client = w.newService(w.nodes[0])
	w.client.tasks.Close() // hubs have no goroutines: see poll
	for i := 0; slices.ContainsFunc(w.keys[:], func(keys []base.Key) bool { return len(keys) < keysOfShard }); i++ {
		key := base.K(fmt.Sprint("k", i), "")
		if id := shard.Of(key.Primary, modelShards); len(w.keys[id]) < keysOfShard {
			w.keys[id] = append(w.keys[id], key)
		}
	}
	w.found(0)
	for id := range w.keys {
		w.propose(base.ShardID(id), logentry.Command{Step: logentry.Step{Kind: logentry.StepKeep, At: never}, Range: base.All()})
		w.catchUp(w.groupOf(base.ShardID(id)))
	}
	return w
}

// newService returns the part of a node that reads histories. The client has the same, but no replicas.
func (w *world) newService(n *node) *Service {
	l := modelLog{n}
	r := &reads.Reader{Store: n.store, Now: func() time.Time { return w.now.Time() }, Log: l, Remote: transport.NewClient(w, w.groupID, 0)}
	for i := range modelShards {
		r.Shards, r.AllShards = append(r.Shards, reads.NewShard(n.store, base.ShardID(i))), append(r.AllShards, base.ShardID(i))
	}
	return NewService(Config{
		Reader: r, Log: l, GroupOf: w.groupID, Retention: time.Hour,
		Keep:    func(context.Context, base.ShardID, base.Range, base.Version) error { return errors.ErrUnsupported },
		Advance: func(context.Context, base.ShardID) error { return errors.ErrUnsupported },
		Lineage: func() (uint32, error) {
			if w.off == "lineage" {
				return 1, nil
			}
			return w.lineage, nil
		},
	})
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatalf("seed %d, step %d: %v", w.seed, w.step, err)
	}
}

func (w *world) close() {
	w.client.Close()
	for _, n := range w.nodes {
		n.service.Close()
		w.must(n.store.Close())
	}
}

// fail notes a fault of the watches, unless there is one already.
func (w *world) fail(format string, args ...any) {
	if w.fault == "" {
		w.fault = fmt.Sprintf("seed %d, step %d: ", w.seed, w.step) + fmt.Sprintf(format, args...)
	}
}

func (w *world) groupOf(id base.ShardID) *group {
	return w.groups[slices.IndexFunc(w.groups, func(g *group) bool { return slices.Contains(g.shards, id) })]
}

func (w *world) groupID(id base.ShardID) base.GroupID { return w.groupOf(id).id }

// found gives the shards to new groups. at is the newest version that their former groups have given out, see logentry.StepTake.
func (w *world) found(at base.Version) {
	w.groups = nil
	for i, n := 0, 1+w.rng.IntN(modelShards); i < n; i++ {
		g := &group{id: base.FirstGroup + base.GroupID(w.made), leader: w.rng.IntN(modelNodes)}
		w.made++
		for id := i; id < modelShards; id += n {
			g.shards = append(g.shards, base.ShardID(id))
		}
		for _, n := range w.nodes {
			m, err := kvfsm.OpenGroup(n.store, g.id)
			w.must(err)
			n.groups[g.id] = m
		}
		w.append(g, logentry.Command{Step: logentry.Step{Kind: logentry.StepTake, At: at, Shards: g.shards}}, nil)
		w.catchUp(g)
		w.groups = append(w.groups, g)
	}
	w.route()
}

// route tells the nodes which replicas there are. Watches learn it as from hub.stop and hub.run.
func (w *world) route() {
	for _, h := range w.client.hubs {
		h.stopped = true
	}
	clear(w.client.hubs)
	for _, g := range w.groups {
		h := w.client.newHub(g.id)
		h.stopped = false
		w.client.hubs[g.id] = h
		for _, n := range w.nodes {
			for _, id := range g.shards {
				n.service.cfg.Reader.Shards[id].Fixed = &reads.Replica{Machine: n.groups[g.id].Machine(id), Current: true}
			}
		}
	}
}

// append commits a command, which the first node applies, and returns its result.
func (w *world) append(g *group, cmd logentry.Command, twist func(*storage.Batch, base.Version), on ...base.ShardID) logentry.Result {
	cmd.Stamp = base.Version(int(w.now) + w.skew[g.leader])
	i := g.last() + 1
	e := logentry.Entry{Origin: 1, Sequence: i, Floor: i, Commands: []logentry.Command{cmd}, Places: []logentry.Place{{Shard: append(on, g.shards...)[0]}}}
	g.log = append(g.log, entry{e.Append(nil), twist})
	return w.nodes[0].catchUp(g, 1)
}

func (w *world) propose(id base.ShardID, cmd logentry.Command) logentry.Result {
	return w.append(w.groupOf(id), cmd, nil, id)
}

// catchUp has all replicas of a group apply its log.
func (w *world) catchUp(g *group) {
	for _, n := range w.nodes {
		n.catchUp(g, all)
	}
}

// catchUp applies some entries as raftnode.StateMachine.Update does, and returns the last result.
func (n *node) catchUp(g *group, most int) (res logentry.Result) {
	for m := n.groups[g.id]; most > 0 && m.Index() < g.last(); most-- {
		next := g.log[m.Index()-g.first]
		e, err := logentry.DecodeEntry(next.bytes)
		n.w.must(err)
		b := n.store.NewBatch()
		results, err := m.ApplyEntry(b, e, m.Index()+1)
		n.w.must(err)
		res = logentry.Result{}
		n.w.must(logentry.DecodeResults(results, []*logentry.Result{&res}))
		if next.twist != nil && res.Status == logentry.StatusApplied {
			next.twist(b, res.Version)
		}
		n.w.must(b.Apply())
		b.Release()
		m.Publish()
	}
	return res
}

// someWrites are puts and deletes of one or two keys of a shard.
func (w *world) someWrites(id base.ShardID) (writes []base.Write) {
	for _, i := range w.rng.Perm(keysOfShard)[:1+w.rng.IntN(2)] {
		next := base.Write{Key: w.keys[id][i], Value: []byte("v")}
		switch w.rng.IntN(6) {
		case 0, 1:
			next = base.Write{Kind: base.WriteDelete, Key: next.Key}
		case 2, 3:
			next.TTL = time.Duration(1+w.rng.IntN(30)) * time.Microsecond
		}
		writes = append(writes, next)
	}
	return writes
}

// answer tells the caller of some writes their version.
func (w *world) answer(version base.Version, writes ...base.Write) {
	for i := range writes {
		put := writes[i].Kind == base.WritePut
		w.changes[change{writes[i].Key, version}] = outcome{put, w.step}
		if put {
			w.together[version] = append(w.together[version], writes[i].Key)
		}
	}
}

func (w *world) write(id base.ShardID) {
	writes := w.someWrites(id)
	if res := w.propose(id, logentry.Command{Writes: writes}); res.Status == logentry.StatusApplied {
		w.answer(res.Version, writes...)
	}
}

// transfer begins a transaction over two shards, as inflight and replication/transactions.go do. Its next steps are in w.open.
func (w *world) transfer(anchor, other base.ShardID) {
	if anchor == other {
		return
	}
	w.txns++
	owner := logentry.Owner{Anchor: anchor, Deadline: never}
	binary.BigEndian.PutUint64(owner.Txn[:], w.txns)
	here, there := w.someWrites(anchor), w.someWrites(other)
	prepared := w.propose(other, logentry.Command{Writes: there, Step: logentry.Step{Kind: logentry.StepPrepare, Owner: owner}})
	if prepared.Status != logentry.StatusApplied {
		return
	}
	w.open = append(w.open, func() {
		decided := w.propose(anchor, logentry.Command{Writes: here, Step: logentry.Step{
			Kind: logentry.StepDecide, Owner: owner, At: prepared.Version, Shards: []base.ShardID{other},
		}})
		if decided.Status != logentry.StatusApplied {
			w.propose(other, logentry.Command{Step: logentry.Step{Kind: logentry.StepAbort, Owner: owner}})
			return
		}
		w.answer(decided.Version, append(here, there...)...)
		w.open = append(w.open, func() { w.commit(other, owner, decided.Version, there) })
	})
}

// commit applies the prepared part of a transaction.
func (w *world) commit(id base.ShardID, owner logentry.Owner, at base.Version, writes []base.Write) {
	if w.off == "late" && !slices.ContainsFunc(writes, func(w base.Write) bool { return w.Kind != base.WriteDelete }) {
		w.propose(id, logentry.Command{Step: logentry.Step{Kind: logentry.StepAbort, Owner: owner}})
		w.propose(id, logentry.Command{Writes: writes})
		return
	}
	w.propose(id, logentry.Command{Step: logentry.Step{Kind: logentry.StepCommit, Owner: owner, At: at}})
}

// proceed takes the next step of the transaction i.
func (w *world) proceed(i int) {
	next := w.open[i]
	w.open = slices.Delete(w.open, i, i+1)
	next()
}

// sweep removes the expired items of a shard, see Host.runSweeper.
func (w *world) sweep(id base.ShardID) {
	for _, key := range w.keys[id] {
		w.expire(id, key)
	}
}

func (w *world) expire(id base.ShardID, key base.Key) {
	rec, err := w.nodes[0].store.Space(id).Get(key)
	w.must(err)
	if rec.ExpiresAt == 0 || rec.ExpiresAt > uint64(w.now) {
		return
	}
	m := w.nodes[0].groups[w.groupID(id)].Machine(id)
	if _, locked := m.LockOwner(key); locked && w.off == "sweep" {
		other := base.Write{Key: base.K(w.keys[id][0].Primary, "other"), Value: []byte("v")}
		res := w.append(w.groupOf(id), logentry.Command{Writes: []base.Write{other}}, func(b *storage.Batch, at base.Version) {
			b.Delete(id, key)
			b.PutChange(id, &storage.Change{Kind: base.EventExpire, Version: at, Key: key})
		}, id)
		w.answer(res.Version, other, base.Write{Kind: base.WriteDelete, Key: key})
		return
	}
	res := w.propose(id, logentry.Command{Sweep: logentry.Sweep{
		Expired: []logentry.Expired{{Key: key, At: rec.ExpiresAt, Version: rec.Version}}, SparesWriters: true,
	}})
	w.answer(res.Version, base.Write{Kind: base.WriteDelete, Key: key})
}

// trim removes the older part of a history, see Host.historyTo.
func (w *world) trim(id base.ShardID) {
	to, err := w.nodes[0].store.LastChange(id, w.now-60)
	w.must(err)
	switch {
	case to == 0:
	case w.off == "since":
		w.append(w.groupOf(id), logentry.Command{}, func(b *storage.Batch, _ base.Version) { b.TrimChanges(id, to) }, id)
	default:
		w.propose(id, logentry.Command{Sweep: logentry.Sweep{HistoryTo: to, SparesWriters: true}})
	}
}

// regroup gives the shards to other groups, see cluster/regroup.go.
func (w *world) regroup() {
	newest := base.Version(0)
	for _, g := range w.groups {
		w.append(g, logentry.Command{Step: logentry.Step{Kind: logentry.StepSeal, At: base.Version(w.made)}}, nil)
		newest = max(newest, w.nodes[0].groups[g.id].Clock())
		w.catchUp(g)
	}
	if w.off == "clocks" {
		newest = 1
	}
	w.found(newest)
}

// replace has a node take its replica of a group from an image, as one that has moved there does.
func (w *world) replace(g *group, n *node) {
	image := w.image(g)
	w.must(n.groups[g.id].Import(context.Background(), bytes.NewReader(image)))
	w.must(n.groups[g.id].Load(0))
	if w.off != "image" {
		return
	}
	b := n.store.NewBatch()
	defer b.Release()
	for _, id := range g.shards {
		b.TrimChanges(id, never)
	}
	w.must(b.Apply())
}

func (w *world) image(g *group) []byte {
	sn, err := w.nodes[0].store.NewSnapshot()
	w.must(err)
	defer func() { w.must(sn.Close()) }()
	var image bytes.Buffer
	w.must(kvfsm.Export(context.Background(), sn, g.id, &image))
	return image.Bytes()
}

// save makes a backup unless a transaction is on its way; restore puts it in place of everything, and begins another lineage.
func (w *world) save() {
	if len(w.open) > 0 {
		return
	}
	w.backup, w.saved = nil, maps.Clone(w.together)
	for _, g := range w.groups {
		w.backup = append(w.backup, savedGroup{group{id: g.id, shards: g.shards, first: g.last()}, w.image(g)})
	}
}

func (w *world) restore() {
	if w.backup == nil {
		return
	}
	w.groups, w.open = nil, nil
	for _, n := range w.nodes {
		_, err := kvfsm.ForgetGroups(n.store)
		w.must(err)
	}
	for _, s := range w.backup {
		for _, n := range w.nodes {
			m, err := kvfsm.OpenGroup(n.store, s.id)
			w.must(err)
			w.must(m.Import(context.Background(), bytes.NewReader(s.image)))
			w.must(m.Load(0))
			n.groups[s.id] = m
		}
		w.groups = append(w.groups, &s.group)
	}
	w.backup, w.together = nil, w.saved // later writes are gone, and their versions may be given out again
	w.lineage++
	w.route()
}
