package archiver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// checkInterval is how often the archiving node checks that the latest point can be restored.
	checkInterval = 20 * time.Second
	// minCheckInterval is the shortest time between two checks, however many status requests ask for one. checkWait is how long
	// such a request waits for its check.
	minCheckInterval = 5 * time.Second
	checkWait        = time.Second
	// checkTimeout bounds every check but the first, so that a hanging request does not suspend them.
	checkTimeout = time.Minute
	// recentVersions is the range of versions at the end of the log that every check lists: five minutes.
	recentVersions = 300_000_000
	// requestedBuckets is how many earlier directories (buckets) of the log a requested check lists. A periodic check lists one.
	requestedBuckets = 6
	// oldBucketChecks is how many checks pass between listings of a directory that precedes the newest base.
	oldBucketChecks = 4
	// pageObjects is the number of names in one response of S3.
	pageObjects = 1000
	// takeoverTime bounds how long two nodes of one cluster both archive.
	takeoverTime = 20 * time.Second
)

// checker verifies, by listing the store, that the objects of a session's lineage still exist and that no other cache writes there.
type checker struct {
	*session
	checks    int // the number of checks so far
	index     logIndex
	indexed   base.Version    // the log up to here has been listed
	nextChain base.Version    // the next directory to list again, among those from the newest base on
	nextOld   base.Version    // the next directory to list again, among those before the newest base
	manifest  string          // the name of the manifest that was read last
	parts     int             // the number of parts in that manifest
	compared  map[string]bool // names of the recent overlapping segments that were already compared
}

// Check makes the archiving node check the store, and waits up to checkWait for the result. If a check is running or has just
// finished, Check only schedules another one.
func (a *Archiver) Check(ctx context.Context) {
	s := a.current()
	if s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, checkWait)
	defer cancel()
	done := make(chan struct{})
	select {
	case s.checkNow <- done:
		select {
		case <-done:
		case <-ctx.Done():
		}
	default:
		s.checkSoon.Store(true)
	}
}

// keepChecking checks the store until ctx ends. The first check lists the whole log after the newest base.
func (s *session) keepChecking(ctx context.Context) {
	previous, err := s.objects.summary(ctx, s.prefix)
	for !s.report(ctx, taskCheck, err) && backoff.Sleep(ctx, minCheckInterval) {
		previous, err = s.objects.summary(ctx, s.prefix)
	}
	c := &checker{session: s, index: previous.Log, indexed: min(previous.LogTo, s.state().base.From)}
	for !s.report(ctx, taskCheck, c.check(ctx, 0)) {
		if !backoff.Sleep(ctx, minCheckInterval) {
			return
		}
	}
	var summaries sync.WaitGroup
	defer summaries.Wait()
	summaries.Go(func() { s.keepSummary(ctx, previous) })
	for ok := true; backoff.Sleep(ctx, minCheckInterval); {
		if s.checkSoon.Swap(false) || !ok {
			ok = c.run(ctx, 1)
			continue
		}
		select {
		case done := <-s.checkNow:
			ok = c.run(ctx, requestedBuckets)
			close(done)
		case <-time.After(checkInterval - minCheckInterval):
			ok = c.run(ctx, 1)
		case <-ctx.Done():
		}
	}
}

// run performs one check, and reports whether it finished. If the log's uploads are failing too, run leaves the report of the
// outage to the log, so that the error clears as soon as uploads resume.
func (c *checker) run(ctx context.Context, buckets int) bool {
	bounded, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	outage, errorsBefore := c.failure(taskLog) != nil, c.logErrors.Load()
	err := c.check(bounded, buckets)
	if err != nil && (outage || c.logErrors.Load() != errorsBefore) {
		return false
	}
	return c.report(ctx, taskCheck, err)
}

// check lists the newest objects and up to buckets earlier directories of the log. It records what it finds in the session's
// progress, and returns an error only if it could not finish.
func (c *checker) check(ctx context.Context, buckets int) error {
	c.checks++
	p := c.state() // read before the listings, so they must show every object that p refers to
	bases, err := c.objects.bases(ctx, c.prefix)
	if err != nil {
		return err
	}
	now := max(c.source.Now(), p.at)
	recent, err := c.relist(ctx, &p, min(c.indexed, now-recentVersions), now)
	if err != nil {
		return err
	}
	if err := c.relistEarlier(ctx, &p, now-recentVersions, buckets); err != nil {
		return err
	}
	if len(bases) > 0 {
		c.index = c.index.since(bases[0].From)
	}
	if err := c.checkKeyring(ctx); err != nil {
		return err
	}
	if p.hasBase() {
		if err := c.checkChain(ctx, &p, bases); err != nil {
			return err
		}
		if err := c.checkWriters(ctx, &p, &Lineage{ID: c.prefix, Bases: bases, Segments: recent}); err != nil {
			return err
		}
	}
	c.indexed = p.at
	c.update(func(p *progress) { p.index, p.indexed = c.index, c.indexed })
	return nil
}

// relist updates the index for the directories of a range of versions. It returns their segments from the newest base on.
func (c *checker) relist(ctx context.Context, p *progress, from, to base.Version) (segments []Segment, err error) {
	var listed logIndex
	end := bucketOf(to) + bucketVersions
	visit := func(o base.ObjectInfo) bool {
		if s, ok := parseSegment(o); ok && s.To < end {
			listed.add(s)
			if p.hasBase() && s.To >= p.base.From {
				segments = append(segments, s)
			}
		}
		return true
	}
	if to-from > 2*bucketVersions {
		err = c.objects.eachAfter(ctx, c.prefix+logDir, bucketStart(c.prefix, from), visit)
	} else {
		for v := bucketOf(from); v < end && err == nil; v += bucketVersions {
			err = c.objects.each(ctx, bucketName(c.prefix, v), visit)
		}
	}
	if err != nil {
		return nil, err
	}
	c.index = slices.Concat(c.index.before(from), listed, c.index.since(end))
	sortSegments(segments)
	return segments, nil
}

// relistEarlier lists up to buckets of the directories before a version. Successive calls rotate through all of them.
func (c *checker) relistEarlier(ctx context.Context, p *progress, before base.Version, buckets int) error {
	earlier := c.index.before(before)
	turns := takeTurns(earlier.since(p.base.From), &c.nextChain, buckets)
	if c.checks%oldBucketChecks == 0 {
		turns = append(turns, takeTurns(earlier.before(p.base.From), &c.nextOld, 1)...)
	}
	for _, v := range turns {
		if _, err := c.relist(ctx, p, v, v); err != nil {
			return err
		}
	}
	return nil
}

// takeTurns returns up to n directories, starting at next and wrapping around, and advances next.
func takeTurns(x logIndex, next *base.Version, n int) (turns []base.Version) {
	first := len(x.before(*next))
	for i := range min(n, len(x)) {
		turns = append(turns, x[(first+i)%len(x)].From)
		*next = turns[i] + bucketVersions
	}
	return turns
}

// checkKeyring writes a new keyring if the store has lost the current one. The new keyring has all data keys, so no base is needed.
func (s *session) checkKeyring(ctx context.Context) error {
	current, _ := s.ring.currentKey()
	if current == 0 {
		return nil
	}
	names, err := s.objects.keyrings(ctx, s.prefix)
	if err != nil {
		return err
	}
	for _, name := range names {
		if _, id, _ := parseKeyring(name); id == current {
			return nil
		}
	}
	s.noteDamage("the current keyring is missing")
	return s.shareKeys(ctx)
}

// checkChain verifies that the newest base is complete, and that an unbroken log leads from it to the end. If not, it forgets the
// base, which makes keepBases take a new one.
func (c *checker) checkChain(ctx context.Context, p *progress, bases []Base) (err error) {
	var damage string
	switch reached := c.index.reach(p.base.From); {
	case !slices.Contains(bases, p.base):
		damage = fmt.Sprintf("the base backup %s is missing", p.base.Name)
	case reached < p.at:
		damage = fmt.Sprintf("the log segment after %s is missing", formatPoint(reached))
	default:
		damage, err = c.checkParts(ctx, p.base)
	}
	if damage == "" || c.state().base != p.base { // a replaced base may have been pruned
		return err
	}
	c.noteDamage(damage)
	c.update(func(now *progress) {
		if now.base == p.base {
			now.base = Base{}
		}
	})
	return nil
}

// checkParts describes a corrupt manifest or a missing part of a base, or returns "". It lists the parts of a large base only in
// some checks, so that it costs one request per check on average.
func (c *checker) checkParts(ctx context.Context, b Base) (damage string, _ error) {
	if c.manifest != b.Name {
		m, err := c.reader().Manifest(ctx, b)
		if errors.Is(err, base.ErrCorrupt) {
			return fmt.Sprintf("the newest base backup is unreadable (%v)", err), nil
		} else if err != nil {
			return "", err
		}
		c.manifest, c.parts = b.Name, m.Parts
	} else if c.checks%(1+c.parts/pageObjects) != 0 {
		return "", nil
	}
	found := 0
	err := c.objects.each(ctx, b.partsPrefix(), func(o base.ObjectInfo) bool {
		if o.Name == b.Part(found) {
			found++
		}
		return true
	})
	if err != nil || found >= c.parts {
		return "", err
	}
	return fmt.Sprintf("the part %s of the newest base backup is missing", b.Part(found)), nil
}

// checkWriters looks for a second writer, such as a running copy of the cache, in the recent part of the lineage. It records a
// conflict if other sessions' segments cannot be explained by a handover, or if overlapping segments differ.
func (c *checker) checkWriters(ctx context.Context, p *progress, recent *Lineage) error {
	var first, last base.Version
	for _, s := range recent.Segments {
		if s.To > c.opened && writerIDOf(s.Name) != c.writerID {
			first, last = earliest(first, s.To), max(last, s.To)
		}
	}
	if len(c.source.Nodes()) == 1 || p.inConflict() || last.Time().Sub(first.Time()) > takeoverTime {
		c.noteConflict(last)
	}
	if now := c.state(); now.inConflict() {
		return nil
	}
	compared := map[string]bool{}
	for _, o := range recent.overlaps(p.base.From) {
		if slices.ContainsFunc(o.segments, func(s Segment) bool { return !c.compared[s.Name] }) {
			fork, err := c.reader().findFork(ctx, recent, o)
			if err != nil {
				return err
			}
			if fork != 0 {
				c.noteConflict(o.to)
			}
		}
		for _, s := range o.segments {
			compared[s.Name] = true
		}
	}
	c.compared = compared
	return nil
}

// reader returns a Reader that uses the data keys that this node has loaded.
func (s *session) reader() *Reader { return &Reader{ring: s.ring} }

func (s *session) noteDamage(damage string) {
	s.logger.Error("the archive has lost objects; making the latest point restorable again", "problem", damage)
	s.update(func(p *progress) { p.damage, p.damagedAt = damage, time.Now() })
}

func (s *session) noteConflict(upTo base.Version) {
	s.update(func(p *progress) { p.conflict = max(p.conflict, upTo) })
}
