package eviction

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cespare/xxhash/v2"
	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// A rule that may be over its bound is measured after rescanPercent of the bound has been written, or after overInterval.
	rescanPercent, overInterval = 5, 2 * time.Second
	// Otherwise it is measured every refreshInterval while its shards change, but scans take at most 1/refreshShare of the time.
	refreshInterval, refreshShare = 10 * time.Second, 50
	// retryInterval is the pause after a scan that failed, or that could not remove anything.
	retryInterval = time.Second
	// parallelScans is how many shards are measured at a time. Scans that evict mostly wait for the log, so parallelEvictions of
	// them run at a time.
	parallelScans, parallelEvictions = 2, 8
	// One command removes up to commandKeys keys with a total size of commandKeyBytes, or one primary of up to maxWholeKeys keys.
	commandKeys, commandKeyBytes, maxWholeKeys = 1000, 1 << 20, 1 << 15
)

var errRuleChanged = errors.New("the rule has changed")

// maintain measures a rule if that is due, and evicts if it is over its bound.
func (e *Evictor) maintain(ctx context.Context, s *state, r *rule) {
	led, changed, due := e.checkShards(r)
	if len(led) == 0 || time.Now().Before(r.notBefore) {
		return
	}
	var err error
	earlier := r.plan()
	if due || changed && !earlier.empty() { // keys may have been deleted since the last measurement
		began := time.Now()
		err = e.scanAll(ctx, s, r, led, plan{})
		r.scanned, r.took = time.Now(), time.Since(began)
	}
	stuck := false
	p := r.plan()
	if p.empty() && r.urgent() && len(earlier.tags) > 0 { // reuse the earlier tags, or the leader that measured last would always spare its own primaries
		p = plan{limit: earlier.limit, tags: earlier.tags}
	}
	if !p.empty() { // also after an error: one unreadable shard must not stop the others
		before := r.evicted.Load()
		err = errors.Join(err, e.scanAll(ctx, s, r, led, p))
		stuck = r.evicted.Load() == before
	}
	if err != nil || stuck {
		r.notBefore = time.Now().Add(retryInterval)
	}
	if err != nil && ctx.Err() == nil && !errors.Is(err, errRuleChanged) && time.Since(r.warned) >= time.Minute {
		r.warned = time.Now()
		e.cfg.Logger.Warn("eviction failed and will be retried", "prefix", r.Prefix, "error", err)
	}
}

// checkShards returns the shards that this node leads, whether they have changed since they were measured, and whether to measure now.
func (e *Evictor) checkShards(r *rule) (led []base.ShardID, changed, due bool) {
	shards, measured, pending := r.refresh()
	var written int64
	for i, u := range shards {
		id := base.ShardID(i)
		if clock, leads := e.cfg.Shards.Led(id); leads {
			led, written = append(led, id), written+u.pending
			changed, due = changed || clock != u.clock || u.pending > 0, due || !u.local
		} else if u.local {
			r.update(id, func(u *usage) { u.local, u.received = false, time.Now() }) // keep the old measurement until the new leader reports
		}
	}
	age, share := time.Since(r.scanned), r.percent(rescanPercent)/int64(len(shards))*int64(len(led))
	if measured+pending > r.MaxBytes {
		due = due || written > share || changed && age >= max(overInterval, 2*r.took)
	}
	return led, changed, due || changed && age >= max(refreshInterval, refreshShare*r.took)
}

// scanAll scans the shards, evicts the victims of a plan, and measures what remains. With an empty plan it only measures.
func (e *Evictor) scanAll(ctx context.Context, s *state, r *rule, shards []base.ShardID, p plan) error {
	e.collectReads(s)
	var all errgroup.Group
	all.SetLimit(parallelScans)
	if !p.empty() {
		all.SetLimit(parallelEvictions)
	}
	for _, shard := range shards {
		all.Go(func() error {
			sc := scan{e: e, times: s.times, rule: r, shard: shard, plan: p}
			sc.kept.step = r.MaxBytes/samplesPerBound + 1
			return sc.run(ctx)
		})
	}
	return all.Wait()
}

// scan is one pass over a rule's keys on a shard.
type scan struct {
	e     *Evictor
	times readTimes
	rule  *rule
	shard base.ShardID
	plan  plan
	kept  sampler

	primary scannedPrimary

	page      pageState
	deadPages []Victim
	deadKeys  int

	victims        []Victim
	keys, keyBytes int   // the number and total size of the keys in victims
	confirmed      bool  // the cluster has confirmed the rule since the snapshot was taken
	failed         error // the error of the last evictPrimary that failed
}

// scannedPrimary is what a scan has seen of its current primary.
type scannedPrimary struct {
	name     string
	hash     uint64
	used     base.Version // the last use of any item
	count    int
	bytes    int64
	keyBytes int

	items []base.Item // the items that were not yet kept or evicted; empty if unlisted
	sizes []int64     // the size of each of items

	large    bool // the primary does not fit into one batch
	byItem   bool // the primary is large, and its items are evicted one by one
	unlisted bool // the primary is evicted whole, but has too many keys to list in one command
}

func (sc *scan) run(ctx context.Context) error {
	r, shards := sc.rule, sc.e.cfg.Shards
	mark := r.written[sc.shard].Load()
	clock, _ := shards.Led(sc.shard)
	err := shards.Scan(ctx, sc.shard, base.PrimaryPrefix(r.Prefix), func(item *base.Item, bytes int64) error {
		return sc.visit(ctx, item, bytes)
	})
	if err == nil {
		err = sc.endPrimary(ctx)
	}
	if err == nil {
		err = sc.judgeMarkers(ctx)
	}
	if err == nil {
		err = sc.flush(ctx)
	}
	if err != nil {
		return err
	}
	measured := usage{bytes: sc.kept.total, samples: sc.kept.finish(), local: true, mark: mark, clock: clock}
	r.update(sc.shard, func(u *usage) {
		if !u.local {
			measured.clock = 0 // forces another scan, because a batch that was being applied when the rule was set was not counted
		}
		*u = measured
	})
	r.refresh() // raises the ceiling for throttled writers
	return sc.failed
}

func (sc *scan) visit(ctx context.Context, item *base.Item, bytes int64) error {
	if base.NeverEvicted(item.Key.Primary) {
		return nil
	}
	if dead, err := sc.takeDeadPage(ctx, item); dead || err != nil {
		return err
	}
	p := &sc.primary
	if item.Key.Primary != p.name {
		if err := sc.endPrimary(ctx); err != nil {
			return err
		}
		hash := xxhash.Sum64String(item.Key.Primary)
		*p = scannedPrimary{name: item.Key.Primary, hash: hash, used: sc.times.last(hash), items: p.items[:0], sizes: p.sizes[:0]}
	}
	p.count++
	p.bytes += bytes
	p.keyBytes += item.Key.Bytes()
	p.items = append(p.items, *item)
	p.sizes = append(p.sizes, bytes)
	limits := &sc.e.cfg.Limits
	if !p.large && (p.count > min(limits.MaxBatchOps, maxWholeKeys) || p.count > 1 && p.bytes > int64(limits.MaxBatchBytes)) {
		p.large = true
		p.byItem = !sc.e.cfg.Whole()
	}
	if p.byItem {
		return sc.judgeItems(ctx)
	}
	p.used = max(p.used, item.Version, sc.times.last(hashIn(p.hash, item.Key.Secondary)))
	p.unlisted = p.large && (p.count > maxWholeKeys || p.keyBytes > commandKeyBytes)
	if p.unlisted {
		p.items, p.sizes = p.items[:0], p.sizes[:0]
	}
	return nil
}

// judgeItems calls judge for each pending item of the current primary, ranked by the item's own last use.
func (sc *scan) judgeItems(ctx context.Context) error {
	p := &sc.primary
	for i := range p.items {
		hash := hashIn(p.hash, p.items[i].Key.Secondary)
		rank := rankOf(max(p.items[i].Version, sc.times.last(hash)), hash)
		if err := sc.judge(ctx, p.items[i:i+1], false, sample{rank, p.sizes[i]}); err != nil {
			return err
		}
	}
	p.items, p.sizes = p.items[:0], p.sizes[:0]
	return nil
}

// judgeMarkers calls judge for the not-found markers that loaders keep for the rule's keys. Reads do not count as a use of a
// marker, so a marker is always evicted before a value that was written after it.
func (sc *scan) judgeMarkers(ctx context.Context) error {
	sc.confirmed = false // a new snapshot needs a new confirmation of the rule
	leases := base.LeaseRange(base.PrimaryPrefix(sc.rule.Prefix))
	return sc.e.cfg.Shards.Scan(ctx, sc.shard, leases, func(item *base.Item, bytes int64) error {
		if !base.IsMarker(item.Key, int(bytes)-item.Key.Bytes()) {
			return nil
		}
		return sc.judge(ctx, []base.Item{*item}, false, sample{rankOf(item.Version, hashKey(item.Key)), bytes})
	})
}

// endPrimary keeps or evicts the current primary as a whole, ranked by the last use of any of its items.
func (sc *scan) endPrimary(ctx context.Context) error {
	p := &sc.primary
	if p.count == 0 || p.byItem {
		return nil
	}
	s := sample{rankOf(p.used, p.hash), p.bytes}
	if p.unlisted && sc.plan.evicts(s) {
		sc.evictPrimary(ctx, p.name, p.count, s)
		return nil
	}
	return sc.judge(ctx, p.items, true, s)
}

// evictPrimary removes a primary without checking its versions, so it first confirms the rule again. A failure, for example because a
// transaction holds a lock for a long time, does not stop the scan.
func (sc *scan) evictPrimary(ctx context.Context, primary string, count int, s sample) {
	ctx, cancel := context.WithTimeout(ctx, RuleLease)
	defer cancel()
	sc.confirmed = false
	err := sc.confirm(ctx)
	if err == nil {
		err = sc.e.cfg.Shards.EvictPrimary(ctx, sc.shard, primary)
	}
	if err != nil {
		sc.failed = err
		sc.kept.add(s.rank, s.bytes)
		return
	}
	sc.rule.evicted.Add(int64(count))
}

// judge decides on one candidate: it counts the items as kept, or adds them to the victims of the next command.
func (sc *scan) judge(ctx context.Context, items []base.Item, whole bool, s sample) error {
	if !sc.plan.evicts(s) {
		sc.kept.add(s.rank, s.bytes)
		return nil
	}
	keyBytes := 0
	for i := range items {
		keyBytes += items[i].Key.Bytes()
	}
	if sc.keys+len(items) > commandKeys || sc.keyBytes+keyBytes > commandKeyBytes {
		if err := sc.flush(ctx); err != nil {
			return err
		}
	}
	sc.victims = append(sc.victims, Victim{Items: slices.Clone(items), Whole: whole, sample: s})
	sc.keys, sc.keyBytes = sc.keys+len(items), sc.keyBytes+keyBytes
	return nil
}

// flush sends the command that removes the collected victims. Victims that were not removed count as kept.
func (sc *scan) flush(ctx context.Context) error {
	// Dead pages go first, since a whole primary is removed only if it has no other items than those listed.
	if err := sc.flushDeadPages(ctx); err != nil || len(sc.victims) == 0 {
		return err
	}
	if err := sc.confirm(ctx); err != nil {
		return err
	}
	err := sc.e.cfg.Shards.Evict(ctx, sc.shard, sc.victims)
	for _, v := range sc.victims {
		switch {
		case v.Removed:
			sc.rule.evicted.Add(int64(len(v.Items)))
		case err == nil && v.Whole && sc.plan.forces(v.sample) && sc.rule.urgent() && sc.e.cfg.Whole(): // it changes too often to remove by version
			sc.evictPrimary(ctx, v.Items[0].Key.Primary, len(v.Items), v.sample)
		default:
			sc.kept.add(v.rank, v.bytes)
		}
	}
	sc.victims, sc.keys, sc.keyBytes = sc.victims[:0], 0, 0
	return err
}

// confirm returns an error unless the rule was still in force after the snapshot was taken, and is still in force as far as this node
// knows.
func (sc *scan) confirm(ctx context.Context) (err error) {
	cluster := sc.e.cfg.Cluster
	if cluster == nil {
		if s := sc.e.state.Load(); s == nil || !slices.Contains(s.configured, sc.rule.EvictionRule) {
			return errRuleChanged
		}
		return nil
	}
	rules := cluster.EvictionRules()
	if !sc.confirmed {
		if rules, err = cluster.ConfirmEviction(ctx); err != nil {
			return err
		}
	}
	if sc.confirmed = slices.Contains(rules, sc.rule.EvictionRule); !sc.confirmed {
		return errRuleChanged
	}
	return nil
}
