package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

const (
	minAttempts   = 5 // minimum number of attempts at a snapshot; retries also continue for at least electionTime
	maxRetryPause = 500 * time.Millisecond
	callTimeout   = 2 * time.Second // timeout for all nodes to pause, or to resume
	electionTime  = 5 * time.Second // covers several elections, during which a shard may have no usable replica
	renewInterval = partLease / 4
	// exportRetryTime is how long the export of a shard is retried after it last made progress. Retrying is worthwhile, because the
	// backup may already have run for hours.
	exportRetryTime = 20 * time.Second
)

// Snapshot is the coordinator's handle on a consistent snapshot of all shards of a cluster. Each node keeps its part until the
// Snapshot is closed, or until the coordinator stops renewing the part's lease.
type Snapshot struct {
	router     transport.Router // reaches the Participant of each node
	id         base.RequestID
	bystanders []string      // nodes with hung disks, which pause but hold no part
	nodes      []string      // nodes that hold a part
	roundTrip  time.Duration // round trip to the slowest node that holds a part
	purpose    purpose
	paused     time.Duration  // upper bound on how long writes were paused
	sources    [][]string     // by shard: the nodes whose replicas had applied the most entries
	spares     [][]string     // by shard: the nodes whose replicas lagged, and catch up with the sources
	groups     []base.GroupID // by shard: its group
	clock      base.Version   // the newest version that any shard has assigned
	failed     sync.Map       // node -> bool: nodes that failed a read; true if one was silent for exportIdleTimeout

	stop     context.CancelFunc // stops the goroutine that renews the leases
	renewing sync.WaitGroup
}

// purpose is what a snapshot is taken for.
type purpose int

const (
	forBackup purpose = iota
	forViews
	forViewsWithSpares // lagging replicas also keep the snapshot; see catchUp
)

// TakeSnapshot takes a snapshot of a cluster with the given number of shards. The snapshot contains every write that was
// acknowledged before the call. nodes must include every node that may serve requests. Among equally current replicas, the one
// whose node comes first in nodes is read. bystanders lists the nodes whose disks must not be used.
func TakeSnapshot(ctx context.Context, router transport.Router, nodes []string, shards int, bystanders ...string) (*Snapshot, error) {
	return takeSnapshot(ctx, router, nodes, shards, bystanders, forBackup)
}

// TakeViewSnapshot is TakeSnapshot for a Cut. If spares is true, which needs base.Format040, lagging replicas catch up and keep the
// snapshot too.
func TakeViewSnapshot(ctx context.Context, router transport.Router, nodes []string, shards int, spares bool, bystanders ...string) (*Snapshot, error) {
	if spares {
		return takeSnapshot(ctx, router, nodes, shards, bystanders, forViewsWithSpares)
	}
	return takeSnapshot(ctx, router, nodes, shards, bystanders, forViews)
}

func takeSnapshot(ctx context.Context, router transport.Router, nodes []string, shards int, bystanders []string, purpose purpose) (*Snapshot, error) {
	renewEvery := renewInterval
	if purpose != forBackup {
		renewEvery = viewLease / 6
	}
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(node string) bool { return slices.Contains(bystanders, node) })
	began := time.Now()
	for attempt := 1; ; attempt++ {
		c := &Snapshot{router: router, id: base.NewRequestID(), nodes: nodes, bystanders: bystanders, purpose: purpose, stop: func() {}}
		err := c.take(ctx, shards)
		if err == nil {
			c.renewLeases(renewEvery)
			return c, nil
		}
		c.Close()
		_, _ = c.callBystanders(context.WithoutCancel(ctx), transport.SnapshotRelease) // if this fails, they resume after standByLimit
		if attempt >= minAttempts && time.Since(began) > electionTime || ctx.Err() != nil || !errors.Is(err, base.ErrUnavailable) {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", err, base.Ended(ctx))
		case <-time.After(backoff.EqualJitter(backoff.Delay(10*time.Millisecond, maxRetryPause, attempt-1))): // on nodes of 0.2.0, concurrent snapshots fail each other
		}
	}
}

// leader is the node that leads a group, and its term.
type leader struct {
	node string
	term uint64
}

// take pauses all nodes, resumes them, and chooses the replicas from which each shard is read.
func (c *Snapshot) take(ctx context.Context, shards int) error {
	if _, err := c.callBystanders(ctx, transport.SnapshotPause); err != nil {
		return fmt.Errorf("pause the shards: %w", err)
	}
	leaders, err := c.findLeaders(ctx)
	if err != nil {
		return err
	}
	pause, began := transport.SnapshotPause, time.Now()
	if c.purpose != forBackup {
		pause = transport.SnapshotPin
		ctx = context.WithoutCancel(ctx) // a release that overtook its pause would leave the node paused until pauseLimit
	}
	positions, err := c.callAll(ctx, pause)
	if err != nil {
		return fmt.Errorf("pause the shards: %w", err)
	}
	answers, err := c.resume(ctx, positions)
	if err == nil {
		err = c.resumeBystanders(ctx, leaders)
	}
	if err != nil {
		return fmt.Errorf("resume the shards: %w", err)
	}
	c.paused = time.Since(began)
	return c.choose(answers, leaders, shards)
}

// resume resumes all nodes that hold a part. positions are their responses to the pause.
func (c *Snapshot) resume(ctx context.Context, positions [][]byte) ([][]byte, error) {
	if c.purpose != forViewsWithSpares {
		return c.callAll(ctx, transport.SnapshotResume)
	}
	targets, err := highestPositions(positions)
	if err != nil {
		return nil, err
	}
	payload := transport.AppendNodes(wire.AppendBytes(nil, transport.AppendShardStates(nil, targets)), slices.Concat(c.nodes, c.bystanders))
	return c.call(ctx, c.nodes, transport.Request{Kind: transport.SnapshotCatchUp, ID: c.id, Bytes: payload})
}

// choose picks the most advanced replicas of each shard from the responses to the resume. It fails unless the shard's group has
// had the same leader since before the pause. Otherwise the snapshot might lack acknowledged writes: a restarted node has an
// older store, and the other replicas learn only later which entries are committed.
func (c *Snapshot) choose(answers [][]byte, leaders map[base.GroupID]leader, shards int) error {
	c.sources, c.spares, c.groups = make([][]string, shards), make([][]string, shards), make([]base.GroupID, shards)
	replicas := map[shardOfGroup][]string{}
	newest, complete := make([]transport.ShardState, shards), map[shardOfGroup]bool{}
	for i, answer := range answers {
		states, err := transport.DecodeShardStates(answer)
		if err != nil {
			return err
		}
		for _, s := range states {
			if s.LeaderNode != "" && !slices.Contains(c.nodes, s.LeaderNode) {
				return fmt.Errorf("%w: node %s leads shard %d but is not participating", base.ErrUnavailable, s.LeaderNode, s.Shard)
			}
			leads := s.LeaderNode == c.nodes[i]
			if int(s.Shard) >= shards || s.Applied == 0 && !leads {
				continue // a new replica may lack the data from before the group's log began
			}
			if known := leaders[s.Group]; leads && known == (leader{s.LeaderNode, s.Term}) {
				complete[shardOfGroup{s.Shard, s.Group}] = true
			}
			c.clock = max(c.clock, s.Clock)
			replicas[shardOfGroup{s.Shard, s.Group}] = append(replicas[shardOfGroup{s.Shard, s.Group}], c.nodes[i])
			switch known := &newest[s.Shard]; {
			case len(c.sources[s.Shard]) > 0 && s.Before(known):
			case len(c.sources[s.Shard]) == 0 || known.Before(&s):
				newest[s.Shard], c.sources[s.Shard] = s, []string{c.nodes[i]}
			default:
				c.sources[s.Shard] = append(c.sources[s.Shard], c.nodes[i])
			}
		}
	}
	for shard, nodes := range c.sources {
		if len(nodes) == 0 {
			return fmt.Errorf("%w: no node has shard %d", base.ErrUnavailable, shard)
		}
		chosen := shardOfGroup{base.ShardID(shard), newest[shard].Group}
		if !complete[chosen] {
			return errLeaderChanges(chosen.group)
		}
		c.groups[shard] = chosen.group
		if c.purpose == forViewsWithSpares {
			c.spares[shard] = slices.DeleteFunc(replicas[chosen], func(node string) bool { return slices.Contains(nodes, node) })
		}
	}
	return nil
}

func errLeaderChanges(group base.GroupID) error {
	return fmt.Errorf("%w: the leader of group %d is changing", base.ErrUnavailable, group)
}

type shardOfGroup struct {
	shard base.ShardID
	group base.GroupID
}

// findLeaders returns the leaders that a majority has confirmed. Each has applied every acknowledged write. Errors other than a
// timeout are ignored, because a node that is shutting down does not respond, and will soon lead no group.
func (c *Snapshot) findLeaders(ctx context.Context) (map[base.GroupID]leader, error) {
	began := time.Now()
	answers, err := c.callAll(ctx, transport.Status)
	c.roundTrip = time.Since(began)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, fmt.Errorf("find the leaders: %w", err)
	}
	leaders := map[base.GroupID]leader{}
	for i, answer := range answers {
		if answer == nil {
			continue
		}
		replicas, err := transport.DecodeStatus(answer)
		if err != nil {
			return nil, err
		}
		for _, r := range replicas {
			if r.LeaderNode == c.nodes[i] && r.Term > leaders[r.Group].term {
				leaders[r.Group] = leader{r.LeaderNode, r.Term}
			}
		}
	}
	return leaders, nil
}

// renewLeases renews the leases of all parts until the snapshot is closed. Shards are read one after another, so a node may
// otherwise get no request for a long time.
func (c *Snapshot) renewLeases(every time.Duration) {
	ctx, cancel := context.WithCancel(context.Background())
	c.stop = cancel
	c.renewing.Go(func() {
		ticker := time.NewTicker(every)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
				_, _ = c.callAll(ctx, transport.SnapshotResume) // any request for a part renews its lease
			}
		}
	})
}

// callAll sends a request to all nodes that hold a part.
func (c *Snapshot) callAll(ctx context.Context, kind transport.RequestKind) ([][]byte, error) {
	q := transport.Request{Kind: kind, ID: c.id}
	switch kind {
	case transport.SnapshotPause, transport.SnapshotPin:
		q.Bytes = wire.AppendUint64(nil, uint64(c.roundTrip))
	case transport.SnapshotResume:
		q.Bytes = transport.AppendNodes(nil, slices.Concat(c.nodes, c.bystanders))
	}
	return c.call(ctx, c.nodes, q)
}

// call sends a request to the given nodes in parallel, and returns their responses in the same order.
func (c *Snapshot) call(ctx context.Context, nodes []string, q transport.Request) ([][]byte, error) {
	request := q.Append(nil)
	answers := make([][]byte, len(nodes))
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	var all errgroup.Group
	for i, node := range nodes {
		all.Go(func() (err error) {
			if answers[i], err = c.router.AskNode(ctx, node, request); err != nil {
				err = fmt.Errorf("node %s: %w", node, err)
			}
			return err
		})
	}
	return answers, all.Wait()
}

// Export writes a shard to w, see storage.Snapshot.Export. If a source fails, it continues from another. The stream of
// storage.NodeShard contains only the newest version, which is what a standalone node needs to open the snapshot.
func (c *Snapshot) Export(ctx context.Context, shard base.ShardID, w io.Writer) (storage.StreamInfo, error) {
	if shard == storage.NodeShard {
		key, value := sololog.Head{}.After(c.clock).Record()
		return storage.ExportNode(w, len(c.sources), key, value)
	}
	request := (&transport.Request{Kind: transport.SnapshotExport, Shard: shard, ID: c.id}).Append(nil)
	e := export{w: w, written: xxhash.New(), progress: time.Now()}
	for {
		var failed error
		again := false
		for _, node := range c.failedLast(c.sources[shard]) {
			err := e.from(ctx, c.router, node, request)
			if errors.Is(err, transport.ErrSilent) {
				if before, _ := c.failed.Swap(node, true); before != true && len(c.sources[shard]) > 1 { // give the other sources a full retry period
					e.progress = time.Now()
				}
			}
			if err == nil {
				return storage.StreamInfo{Entries: e.end.Entries, StreamBytes: e.end.Bytes, Digest: e.end.Digest}, nil
			}
			c.failed.LoadOrStore(node, false)
			again = again || errors.Is(err, base.ErrUnavailable) || errors.Is(err, base.ErrOverloaded)
			err = fmt.Errorf("shard %d from node %s: %w", shard, node, err)
			if failed != nil { // only the last error is wrapped
				err = fmt.Errorf("%w; previous error: %v", err, failed)
			}
			if failed = err; e.unwritable {
				return storage.StreamInfo{}, failed
			}
		}
		if !again || time.Since(e.progress) > exportRetryTime {
			return storage.StreamInfo{}, failed
		}
		select {
		case <-time.After(maxRetryPause):
		case <-ctx.Done():
			return storage.StreamInfo{}, fmt.Errorf("%w: %w", failed, base.Ended(ctx))
		}
	}
}

// Newest returns the newest version that any shard had assigned.
func (c *Snapshot) Newest() base.Version { return c.clock }

// failedLast returns nodes in the order in which to try them: those that have failed before come last.
func (c *Snapshot) failedLast(nodes []string) []string {
	var first, last []string
	for _, node := range nodes {
		if _, failed := c.failed.Load(node); failed {
			last = append(last, node)
		} else {
			first = append(first, node)
		}
	}
	return append(first, last...)
}

// exportIdleTimeout is how long a source may send nothing before the next source is tried. A healthy disk never takes that long
// for a piece.
const exportIdleTimeout = 2 * time.Minute

// export writes the stream of a shard. Written bytes cannot be taken back. So after an interruption, the stream is read again
// from its start, and writing resumes only if the hash of the repeated prefix matches the hash of what was written.
type export struct {
	w          io.Writer
	bytes      int64 // written so far
	written    *xxhash.Digest
	progress   time.Time // time of the last write
	unwritable bool

	// The state of the stream that is being read:
	skip    int64 // remaining bytes of the prefix that was already written
	skipped *xxhash.Digest
	end     *transport.StreamSummary
}

// from reads the stream from one node, and writes the bytes that were not written before.
func (e *export) from(ctx context.Context, router transport.Router, node string, request []byte) error {
	e.skip, e.skipped, e.end = e.bytes, xxhash.New(), nil
	began := time.Now()
	err := transport.StreamUnlessSilent(ctx, router, node, request, exportIdleTimeout, e.take)
	if e.skip > 0 && e.skip < e.bytes { // time spent rereading the prefix does not count as lack of progress
		e.progress = e.progress.Add(time.Since(began))
	}
	if err == nil && (e.end == nil || e.skip > 0) {
		err = fmt.Errorf("%w: the stream ended early", base.ErrUnavailable)
	}
	return err
}

func (e *export) take(piece []byte) error {
	data, end, err := transport.DecodeStreamPiece(piece)
	if err != nil || end != nil {
		e.end = end
		return err
	}
	if n := min(e.skip, int64(len(data))); n > 0 {
		hashBody(e.skipped, e.bytes-e.skip, data[:n])
		if data, e.skip = data[n:], e.skip-n; e.skip == 0 && e.skipped.Sum64() != e.written.Sum64() {
			return fmt.Errorf("%w: its stream does not match the one that was started", base.ErrUnavailable)
		}
	}
	if len(data) == 0 {
		return nil
	}
	hashBody(e.written, e.bytes, data)
	_, err = e.w.Write(data)
	e.bytes, e.progress, e.unwritable = e.bytes+int64(len(data)), time.Now(), err != nil
	return err
}

// hashBody adds data, which starts at offset at of a stream, to a hash. It skips any bytes of the stream's header.
func hashBody(h *xxhash.Digest, at int64, data []byte) {
	_, _ = h.Write(data[min(max(storage.StreamHeaderBytes-at, 0), int64(len(data))):]) // a hash does not fail
}

// Close lets the nodes drop their parts.
func (c *Snapshot) Close() {
	c.stop()
	c.renewing.Wait()
	_, _ = c.callAll(context.Background(), transport.SnapshotRelease) // if this fails, the part's lease expires
}

// MakeStandalone turns a store with all shards of a cluster into the store of a standalone node. It has no effect on a store that is
// already standalone.
func MakeStandalone(store *storage.Store) error {
	newest, err := kvfsm.Detach(store)
	if err != nil {
		return err
	}
	head, err := sololog.LoadHead(store)
	if err != nil {
		return err
	}
	b := store.NewBatch()
	defer b.Release()
	head.After(newest).Save(b)
	return kvfsm.Save(b)
}
