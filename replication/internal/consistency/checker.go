package consistency

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/transport"
	"github.com/distributedcache/cache/storage"
)

// Config configures a Checker.
type Config struct {
	Node   string
	Store  *storage.Store
	Router transport.Router
	Logger *slog.Logger
	// Holders returns the nodes that should have a replica of a shard, including those that are down. It returns none if they are not
	// known yet.
	Holders func(base.ShardID) []string
	// Runs reports whether this node has a working replica of a shard, Leads whether that replica leads.
	Runs, Leads func(base.ShardID) bool
	// DropRecords proposes a logentry.StepDropRecords, which serves as the marker (see the package comment).
	DropRecords func(context.Context, base.ShardID, []base.RequestID) error
	// Outvoted is set by the Checker while a replica of this node is outvoted, which means that it differs from the majority.
	Outvoted *atomic.Bool
}

// Checker coordinates comparisons, takes part in those of other nodes, and keeps the verdicts on the replicas of its node.
// Its methods may be called concurrently.
type Checker struct {
	Markers Markers
	cfg     Config
	shards  []base.ShardID // all shards, including the catalog
	closed  chan struct{}

	saving sync.Mutex // protects saved, and is held while verdicts are changed and stored
	saved  verdicts

	mu       sync.Mutex                 // protects the fields below
	differs  verdicts                   // the verdicts other than same
	compared map[base.ShardID]time.Time // when each shard got its last verdict, or when the node started
}

// Open loads the verdicts of a node. It starts no goroutine.
func Open(cfg Config) (*Checker, error) {
	c := &Checker{cfg: cfg, closed: make(chan struct{}), differs: verdicts{}, compared: map[base.ShardID]time.Time{}}
	for i := range cfg.Store.Identity().Shards {
		c.shards = append(c.shards, base.ShardID(i))
	}
	c.shards = append(c.shards, base.CatalogShard)
	for _, shard := range c.shards {
		c.compared[shard] = time.Now()
	}
	sn, err := cfg.Store.NewSnapshot()
	if err != nil {
		return nil, err
	}
	defer sn.Close()
	stored, err := FindingsIn(sn)
	if errors.Is(err, base.ErrCorrupt) { // corrupt data is repaired by other means, for which the node has to start
		cfg.Logger.Error("cannot read the results of earlier replica comparisons", "error", err)
	} else if err != nil {
		return nil, err
	}
	c.saved = c.note(stored.differs)
	return c, nil
}

// Close stops all waits for markers. It must be called only once.
func (c *Checker) Close() { close(c.closed) }

// HandleVerdict serves a request of the kind transport.Verdict.
func (c *Checker) HandleVerdict(payload []byte) error {
	received, err := decodeVerdicts(payload)
	if err != nil {
		return err
	}
	return c.record(received)
}

// record puts verdicts into effect, and then stores them durably.
func (c *Checker) record(received verdicts) error {
	c.saving.Lock()
	defer c.saving.Unlock()
	differs := c.note(received)
	if maps.Equal(differs, c.saved) {
		return nil
	}
	b := c.cfg.Store.NewBatch()
	defer b.Release()
	b.Set(storage.NodeShard, storage.KindMeta, []byte(verdictsKey), differs.encode())
	if err := b.Apply(); err != nil {
		return err
	}
	c.saved = differs
	return c.cfg.Store.Sync()
}

// note puts verdicts into effect in memory, and returns a copy of c.differs.
func (c *Checker) note(received verdicts) verdicts {
	c.mu.Lock()
	defer c.mu.Unlock()
	for shard, v := range received {
		if c.compared[shard] = time.Now(); v == same {
			delete(c.differs, shard)
		} else {
			c.differs[shard] = max(c.differs[shard], v) // it stays outvoted even while a part of the majority is down
		}
	}
	c.cfg.Outvoted.Store(slices.Contains(slices.Collect(maps.Values(c.differs)), outvoted))
	return maps.Clone(c.differs)
}

// state returns the verdict on the replica of a shard, and its time.
func (c *Checker) state(shard base.ShardID) (verdict, time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.differs[shard], c.compared[shard]
}

// IsOutvoted reports whether this node's replica of a shard differs from the majority of the replicas.
func (c *Checker) IsOutvoted(shard base.ShardID) bool {
	v, _ := c.state(shard)
	return v == outvoted
}

// Compared returns when the replica of a shard got its last verdict, or when the node started if it has got none since.
func (c *Checker) Compared(shard base.ShardID) time.Time {
	_, at := c.state(shard)
	return at
}

// Alerts raises or clears each alert of the comparisons. It does not use the disk.
func (c *Checker) Alerts(alert func(name, message string, active bool)) {
	var found [outvoted + 1][]base.ShardID
	for _, shard := range c.shards {
		if v, at := c.state(shard); v != same || time.Since(at) > overdueAfter {
			found[v] = append(found[v], shard)
		}
	}
	tell := func(name string, shards []base.ShardID, message string) {
		if len(shards) > 0 {
			message = fmt.Sprintf("this node's replica of %s %s", describe(shards), message)
		}
		alert(name, message, len(shards) > 0)
	}
	tell("replica_outvoted", found[outvoted], "differs from the majority; other nodes lead and serve reads instead where possible")
	tell("replicas_differ", found[disputed], "differs from another replica, and there is no majority to decide which is correct")
	tell("replica_unchecked", found[same], "has not been compared with the other replicas for three days")
}

// describe returns a text that names the first of some shards, and counts the others.
func describe(shards []base.ShardID) string {
	text := fmt.Sprint("shard ", shards[0])
	if shards[0] == base.CatalogShard {
		text = "the catalog"
	}
	if len(shards) > 1 {
		text += fmt.Sprintf(" (and of %d more)", len(shards)-1)
	}
	return text
}
