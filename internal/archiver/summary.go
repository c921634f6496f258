package archiver

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	summaryVersion = 1
	// A summary is replaced after summaryInterval, or after summarySegments new segments, which bounds what Inspect has to list.
	summaryInterval = time.Hour
	summarySegments = 3000
	// The pause between two counts of the keys is countPause for each key, or countPace times the duration of the last count if
	// that is longer. Counting then takes about a thousandth of a core.
	countPause = time.Millisecond
	countPace  = 1000
	// liveTime is how long after its last segment a lineage counts as being written.
	liveTime = 2 * idleInterval
)

// summary is an object that describes a lineage to an operator, and indexes its log so that Inspect need not list most of it. No
// restore depends on it. It is not encrypted, and contains no keys or values of the cache.
type summary struct {
	Version   int          `json:"version"`
	Nodes     []string     `json:"nodes"`
	Host      string       `json:"host"` // of the archiving node
	Origin    string       `json:"origin"`
	Keys      int64        `json:"keys"`
	Counted   time.Time    `json:"counted"`
	Conflict  base.Version `json:"conflict,omitempty"` // see progress.conflict
	PartBytes int64        `json:"part_bytes"`
	// The segments of the log are stored in directories, or buckets, each for a fixed range of versions (see bucketOf). Log indexes
	// the directories whose ranges lie below LogTo.
	LogTo base.Version `json:"log_to"`
	Log   logIndex     `json:"log"`
	// Requests says how long the primary keeps request IDs. Standbys must keep them equally long.
	Requests base.RequestLimits `json:"requests,omitzero"`
}

func decodeSummary(name string, plain []byte) (m summary, _ error) {
	if err := json.Unmarshal(plain, &m); err != nil {
		return summary{}, corrupt(name, "%v", err)
	}
	if m.Version != summaryVersion {
		return summary{}, corrupt(name, "unknown version %d", m.Version)
	}
	for i, b := range m.Log {
		if b.From != bucketOf(b.From) || b.From >= m.LogTo || i > 0 && b.From <= m.Log[i-1].From {
			return summary{}, corrupt(name, "directory %d is out of order", i)
		}
	}
	return m, nil
}

// summary returns the newest summary of a lineage, or the zero value if there is none or it is unusable.
func (o objects) summary(ctx context.Context, lineage string) (m summary, _ error) {
	name, err := o.first(ctx, lineage+aboutDir, "")
	if name == "" {
		return m, err
	}
	plain, err := NewReader(o.store, &Lineage{}, nil).Read(ctx, name)
	if err == nil {
		m, err = decodeSummary(name, plain)
	}
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		return summary{}, nil
	}
	return m, err
}

// RequestLimits returns how long the primary keeps request IDs. It is zero if that is not known yet.
func (t *Tail) RequestLimits(ctx context.Context) (base.RequestLimits, error) {
	m, err := t.objects.summary(ctx, t.lineage)
	return m.Requests, err
}

// summarizer keeps the summary of a session's lineage current.
type summarizer struct {
	*session
	next      summary
	written   summary
	writtenAt time.Time
	countTook time.Duration // 0 before the first count of this session
	countedTo base.Version  // the value of progress.changed at the last count
}

// keepSummary keeps the lineage's summary current until ctx ends. previous is the summary of an earlier session, or zero.
func (s *session) keepSummary(ctx context.Context, previous summary) {
	w := &summarizer{session: s, next: previous}
	w.next.Version = summaryVersion
	w.next.Host, _ = os.Hostname() // it is only a hint
	if w.next.Origin == "" {
		w.next.Origin = s.source.Origin(ctx)
	}
	for ; ctx.Err() == nil; backoff.Sleep(ctx, checkInterval) {
		s.report(ctx, taskSummary, w.refresh(ctx))
	}
	if s.source.Leads() && s.failure(taskLog) == nil { // the node is closing, and this may be the lineage's last summary
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = w.refresh(last) // after a failure, the previous summary remains valid
	}
}

// refresh uploads a summary if the last one is outdated.
func (w *summarizer) refresh(ctx context.Context) error {
	w.countKeys(ctx)
	p := w.state()
	w.next.Nodes = w.source.Nodes()
	w.next.Requests = w.source.Requests()
	w.next.Conflict = p.conflict
	w.next.LogTo = bucketOf(p.indexed)
	w.next.Log = p.index.before(p.indexed)
	if !w.outdated() && w.writtenAt.After(p.damagedAt) {
		return nil
	}
	w.next.PartBytes = 0
	err := w.objects.each(ctx, w.prefix+partsDir, func(o base.ObjectInfo) bool {
		w.next.PartBytes += o.Bytes
		return true
	})
	if err != nil {
		return err
	}
	plain, err := json.Marshal(w.next)
	if err != nil {
		return err
	}
	if err := w.putUnencrypted(ctx, noteName(w.prefix, aboutDir, w.source.Now()), plain); err != nil {
		return err
	}
	w.written, w.writtenAt = w.next, time.Now()
	return nil
}

// countKeys updates the key count. It keeps the previous count if that is recent or still exact, or if counting fails.
func (w *summarizer) countKeys(ctx context.Context) {
	began, changed := time.Now(), w.state().changed
	exact := w.countTook != 0 && changed == w.countedTo
	if exact || began.Sub(w.next.Counted).Abs() < max(time.Duration(w.next.Keys)*countPause, countPace*w.countTook) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, listTimeout)
	defer cancel()
	if keys, err := w.source.CountKeys(ctx); err == nil {
		w.next.Keys, w.next.Counted = keys, time.Now().UTC()
		w.countTook, w.countedTo = max(time.Since(began), 1), changed
	}
}

func (w *summarizer) outdated() bool {
	old, next := &w.written, &w.next
	had, _ := old.Log.size()
	has, _ := next.Log.before(old.LogTo).size()
	added, _ := next.Log.since(old.LogTo).size()
	maxAge := min(summaryInterval, w.opts.BaseEvery) // so a lifecycle rule that keeps a base also keeps a summary, which standbys need
	switch {
	case time.Since(w.writtenAt) >= maxAge, has != had, added >= summarySegments:
		return true
	case max(next.Keys-old.Keys, old.Keys-next.Keys) > old.Keys/10:
		return true
	}
	return next.Conflict != old.Conflict || next.Requests != old.Requests || !slices.Equal(next.Nodes, old.Nodes)
}

// warnOfNeighbors logs a warning for each other lineage in the store that is currently being written. Caches may share a store, but
// more often the cause is a restore test that runs with the settings of production.
func (s *session) warnOfNeighbors(ctx context.Context) {
	ids, _ := s.objects.lineages(ctx) // the other tasks report a failing store
	now := s.source.Now()
	for _, id := range ids {
		if id == s.prefix {
			continue
		}
		head, _ := s.objects.lastSegment(ctx, bucketName(id, now), bucketName(id, now-bucketVersions))
		if age := now.Time().Sub(head.To.Time()); head.Name != "" && age < liveTime {
			if markers, _ := s.pair.ReadMarkers(ctx, s.opts.Store, ParseLineage(id), false); len(markers.Claims) > 0 {
				continue // a promotion has ended that lineage
			}
			s.logger.Warn("another live lineage uses this archive, so a restore must specify one; give a drill or a test its own archive",
				"lineage", s.prefix, "other_lineage", id, "last_written", head.To.Time())
		}
	}
}
