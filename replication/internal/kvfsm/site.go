package kvfsm

import (
	"fmt"
	"math"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// Site is what a shard stores about the role of its site. It is zero unless the site has been a standby.
type Site struct {
	Sequence uint64 // the newest logentry.Site.Sequence
	Fenced   bool   // the shard refuses the writes of applications
	// Replayed is the position of the last replay on a fenced shard. Only what had expired by then is swept.
	Replayed base.Version
	Lineage  uint32 // from the last promotion of this cluster; 0 if there was none
	// Only shard 0 has State, which package standby defines, and Clears, the pending range deletions of the last replay.
	State  []byte
	Clears []logentry.Clear
}

const siteVersion = 1

func siteKey() []byte { return []byte("site") }

// Append appends version u8 | fenced u8 | sequence uvarint | replayed u64 | lineage uvarint | state | clears.
func (s *Site) Append(buf []byte) []byte {
	var fenced byte
	if s.Fenced {
		fenced = 1
	}
	buf = wire.AppendUvarint(append(buf, siteVersion, fenced), s.Sequence)
	buf = wire.AppendUvarint(logentry.AppendVersion(buf, s.Replayed), uint64(s.Lineage))
	return logentry.AppendClears(wire.AppendBytes(buf, s.State), s.Clears)
}

// DecodeSite is the inverse of Append. State aliases buf. The error wraps base.ErrCorrupt.
func DecodeSite(buf []byte) (*Site, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != siteVersion {
		r.Fail("version %d, expected %d", v, siteVersion)
	}
	s := &Site{
		Fenced:   r.Number(1) == 1,
		Sequence: r.Uvarint(),
		Replayed: base.Version(r.Uint64()),
		Lineage:  uint32(r.Number(math.MaxUint32)),
		State:    r.Bytes(len(buf)),
		Clears:   logentry.ReadClears(r),
	}
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: site record of a shard: %w", base.ErrCorrupt, err)
	}
	return s, nil
}

// LoadSite reads the record of a shard.
func LoadSite(space storage.Space) (*Site, error) {
	buf, found, err := space.Value(storage.KindMeta, siteKey())
	if err != nil || !found {
		return &Site{}, err
	}
	return DecodeSite(buf)
}

// Save writes the record of a shard into b.
func (s *Site) Save(b *storage.Batch, shard base.ShardID) {
	b.Set(shard, storage.KindMeta, siteKey(), s.Append(nil))
}

// Site returns the record of the shard, which must not be changed. It may be slightly ahead of storage.
func (m *Machine) Site() *Site { return m.site.Load() }

// refusedBySite reports whether the role of the site rules out a command, and then sets res.Status.
func (m *Machine) refusedBySite(cmd *logentry.Command, res *logentry.Result) bool {
	switch have := m.Site(); {
	case cmd.Site != nil && !have.accepts(cmd.Site):
		res.Status = logentry.StatusConflict
	case cmd.Site == nil && have.Fenced && !have.passesFence(cmd):
		res.Status = logentry.StatusFenced
	default:
		return false
	}
	return true
}

// accepts reports whether a Site command may be applied. It refuses the commands of a node that has missed a change of the state.
func (s *Site) accepts(next *logentry.Site) bool {
	switch {
	case next.Op == logentry.SiteReplay && !s.Fenced:
		return false
	case len(next.State) > 0:
		return next.Sequence == s.Sequence+1
	}
	return next.Sequence >= s.Sequence
}

// passesFence reports whether a command changes no data, or only finishes a transaction that was decided before the fence.
func (s *Site) passesFence(cmd *logentry.Command) bool {
	switch cmd.Step.Kind {
	case logentry.StepCommit, logentry.StepAbort, logentry.StepExpire, logentry.StepDropRecords, logentry.StepLockReads, logentry.StepKeep:
		return true
	case logentry.StepNone:
		early := func(e logentry.Expired) bool { return e.At == 0 || e.At > uint64(s.Replayed) }
		return len(cmd.Writes) == 0 && cmd.Request.IsZero() && !cmd.Sweep.ForgetsRequests() && !slices.ContainsFunc(cmd.Sweep.Expired, early)
	}
	return false
}

// applySite applies the Site section of a command, if it has one. It must run before the command's writes, because a standby
// must not record replayed writes in its history.
func (m *Machine) applySite(b *storage.Batch, cmd *logentry.Command) error {
	change := cmd.Site
	if change == nil {
		return nil
	}
	next := *m.Site()
	next.Sequence = change.Sequence
	if len(change.State) > 0 {
		next.State = slices.Clone(change.State)
		next.Clears = change.Clears
	}
	switch change.Op {
	case logentry.SiteReplay:
		next.Replayed = change.Version
		if err := m.replay(b, cmd); err != nil {
			return err
		}
	case logentry.SiteFence:
		next.Fenced = true
		next.Replayed = 0
	case logentry.SiteResume:
		next.Fenced = false
	case logentry.SiteOpen:
		if next.Fenced { // a retried command must not reset the new history
			m.startLineage(b, change)
		}
		next.Fenced = false
		next.Lineage = change.Lineage
	}
	next.Save(b, m.shard)
	m.site.Store(&next)
	return nil
}

// replay applies the effects of a SiteReplay other than its writes.
func (m *Machine) replay(b *storage.Batch, cmd *logentry.Command) error {
	if len(m.history.list()) > 0 {
		m.replaceWatched(b, nil)
	}
	// Replayed keys keep their original versions, which do not show when they arrived here. So a removal has to raise the delete
	// watermark to the current clock.
	if slices.ContainsFunc(cmd.Writes, func(w base.Write) bool { return w.Kind == base.WriteDelete || w.ExpiresAt != 0 }) {
		m.watermark.removeAny(m.Clock())
	}
	return m.requests.apply(b, m.shard, cmd.Site.Records)
}

// startLineage restarts the history and the retention of request IDs, when a standby is promoted. Nothing has changed since the
// version at which the new lineage forks, so the feed is complete from that version on.
func (m *Machine) startLineage(b *storage.Batch, open *logentry.Site) {
	m.requests.markRestored(b, m.shard)
	for class := range m.requests.indexes {
		m.requests.indexes[class].restored.Store(m.requests.indexes[class].next)
	}
	var watched []WatchedRange
	if open.FeedUntil != 0 {
		watched = append(watched, WatchedRange{Range: base.Feed(), Since: open.Version, Until: open.FeedUntil})
	}
	m.replaceWatched(b, watched)
}

func (m *Machine) replaceWatched(b *storage.Batch, list []WatchedRange) {
	m.history.dropped.Store(uint64(m.Clock()) + 1)
	m.saveWatched(b, list)
}

// leaveSite finishes the pending range deletions of a restored shard and deletes its Site record, which makes it an ordinary
// shard.
func (m *Machine) leaveSite(b *storage.Batch) {
	for _, c := range m.Site().Clears {
		b.DeleteRange(c.Shard, c.Range)
	}
	if m.Site().Sequence != 0 {
		b.Unset(m.shard, storage.KindMeta, siteKey())
	}
}

// siteLock returns the prepared transaction that blocks a Site command, or nil. Only one such command can be prepared on a shard
// at a time, so that they apply in order.
func (l *lockTable) siteLock(cmd *logentry.Command) *txnLocks {
	if cmd.Site == nil {
		return nil
	}
	for _, t := range l.byTxn {
		if t.cmd.Site != nil {
			return t
		}
	}
	return nil
}
