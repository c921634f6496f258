package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

const (
	alertArchive         = "archive_behind"
	alertArchiveGap      = "archive_gap"
	alertArchivePruning  = "archive_pruning"
	alertArchiveDamaged  = "archive_damaged"
	alertArchiveConflict = "archive_conflict"
	// gapAlertTime is how long the alert about a gap stays active after the next base backup.
	gapAlertTime = time.Hour
	// archiverChecks is the number of rounds of watchArchive between two requests that ask whether any other node is archiving.
	archiverChecks = 30
)

// checkArchive returns an error if the archive is misconfigured. A node that has data starts even if its credentials are
// rejected, because they may just have expired. It raises the alert instead.
func (n *Node) checkArchive(ctx context.Context, dir *storage.Directory) error {
	if n.cfg.Archive.Store == nil {
		return nil
	}
	_, hasData, err := dir.Identity()
	n.hadData = hasData
	if err != nil { // the error is reported later, when the store is opened
		return n.probeArchive(ctx)
	}
	if err := n.probeArchive(ctx); err != nil {
		return err
	}
	return n.checkEmptyStart(ctx)
}

// probeArchive checks the location of the archive and, for a new data directory, the credentials. If the object store hangs,
// probeArchive returns nil after placeTimeout.
func (n *Node) probeArchive(ctx context.Context) error {
	store, hasData := n.cfg.Archive.Store, n.hadData
	ctx, cancel := context.WithTimeout(ctx, placeTimeout)
	defer cancel()
	checked := make(chan error, 1)
	n.outside.Go(func() {
		err := n.cfg.checkArchiveOutside()
		if err == nil && !hasData {
			if err = archiver.Probe(ctx, store); !errors.Is(err, base.ErrInvalid) {
				err = nil
			}
		}
		checked <- err
	})
	select {
	case err := <-checked:
		return err
	case <-ctx.Done():
		return nil
	}
}

// checkArchiveOutside returns an error if the archive is inside the data directory.
func (cfg Config) checkArchiveOutside() error {
	share, isDir := cfg.Archive.Store.(*archiver.Share)
	if isDir && cfg.Dir != "" && Inside(backups.Resolved(string(share.DirStore)), backups.Resolved(cfg.Dir)) {
		return fmt.Errorf("%w: the archive %s is inside the data directory %s and would be lost with it; choose a directory outside it", base.ErrInvalid, share.DirStore, cfg.Dir)
	}
	return nil
}

// startArchive starts the archiver, if there is an archive. It returns the lineage that was archived before this start.
func (n *Node) startArchive(ctx context.Context) (lineage string) {
	if n.cfg.Archive.Store == nil {
		return ""
	}
	a := archiver.New(n.cfg.Archive, archiveSource{n}, n.site.Pair(), n.cfg.Logger)
	file := a.LoadPosition(n.store.Files(), n.canSaveFiles)
	n.archiver.Store(a)
	stopped := make(chan struct{})
	n.outside.Go(func() {
		defer close(stopped)
		n.awaitFormat(ctx)
		a.Run(ctx)
	})
	n.workers.Go(func() { file.Keep(ctx, stopped, n.host.SetArchived) })
	if n.member != nil {
		n.workers.Go(func() { n.member.archiveDuty.Supervise(ctx, a, dutyMembers{n}) })
		n.outside.Go(func() { n.member.archiveDuty.Offer(ctx, a) })
	}
	n.workers.Go(func() { n.watchArchive(ctx, a) })
	n.workers.Go(func() { n.followPolicy(ctx) })
	if startedEmpty := n.member == nil || n.member.cluster.Founder(); startedEmpty && n.cfg.emptyStart.unchecked {
		n.workers.Go(func() { n.finishEmptyStartCheck(ctx) })
	}
	return file.Lineage()
}

// awaitFormat gives a new cluster a few seconds to record that it is finalized. Otherwise its archive would start in the older
// format, and need a second base backup.
func (n *Node) awaitFormat(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for n.store.Finalized() && !n.Finalized() && ctx.Err() == nil {
		backoff.Sleep(ctx, 50*time.Millisecond)
	}
}

// watchArchive raises and clears the archive's alerts. It has its own goroutine, because the object store may hang.
func (n *Node) watchArchive(ctx context.Context, a *archiver.Archiver) {
	var gapOpen time.Time // when a gap was last seen without a base after it
	var gapEnd base.Version
	for checks, unattended := 1, 0; backoff.Sleep(ctx, watchInterval); checks++ {
		status, alert := a.Status()
		if status.Node != "" || n.site.Role() != base.SitePrimary {
			unattended = 0
		} else if checks%archiverChecks == 0 {
			if unattended++; n.archiveStatus(ctx, archiveRequest{}).Node != "" {
				unattended = 0
			}
		}
		if alert == "" && unattended > 1 {
			alert = "no node is archiving; the cluster leader does that, so it needs a quorum and the same --archive (Options.Archive) as this node"
		}
		if alert == "" {
			alert = cmp.Or(n.archiveBacklog(status.Version).Message(status), n.site.ClaimCheckAlert())
		}
		n.alert(alertArchive, alert, alert != "")
		n.alert(alertArchivePruning, "the archive keeps growing because old objects cannot be deleted: "+status.PruneError, status.PruneError != "")
		n.alert(alertArchiveDamaged, "the archive has lost objects, so points before the next base backup may not be restorable: "+status.Damage, status.Damage != "")
		n.alert(alertArchiveConflict, "a second writer, such as a cloned machine, has archived to lineage "+status.Lineage, status.Conflict)
		if gap := status.LastGap; gap != nil && (gap.To != gapEnd || status.LastBase.IsZero()) {
			gapOpen, gapEnd = time.Now(), gap.To
			n.alert(alertArchiveGap, fmt.Sprintf("the archive lacks the changes from %s to %s; no point from then until the next base backup can be restored",
				gap.FromTime.Format(time.RFC3339), gap.ToTime.Format(time.RFC3339)), true)
		} else if time.Since(gapOpen) > gapAlertTime {
			n.metrics.Clear(alertArchiveGap)
		}
	}
}

// archiveBacklog describes the changes that are newer than the version archived and therefore still have to be uploaded.
func (n *Node) archiveBacklog(archived base.Version) alerting.Backlog {
	return alerting.Backlog{
		Interval: n.cfg.Archive.Interval, Shards: len(n.host.Shards), MaxBytes: n.cfg.History.MaxBytes,
		Bytes: func() (sizes []int64) {
			for _, s := range n.host.Shards {
				if s.Replica() != nil {
					sizes = append(sizes, n.store.HistoryBytes(s.ID, archived))
				}
			}
			return sizes
		},
	}
}

// ArchiveStatus returns the status of the archiving node. If no node is archiving, it returns this node's own view.
func (n *Node) ArchiveStatus(ctx context.Context) (base.ArchiveStatus, error) {
	return inspect(ctx, n, "archivestatus", func() (base.ArchiveStatus, error) {
		return n.archiveStatus(ctx, archiveRequest{Check: true}), nil
	})
}

func (n *Node) archiveStatus(ctx context.Context, r archiveRequest) base.ArchiveStatus {
	if answer := n.askArchiver(ctx, r); answer.Status != nil {
		return *answer.Status
	}
	return base.ArchiveStatus{}
}

// ownArchiveStatus returns the status of this node's archiver, or nil if this node has no archive.
func (n *Node) ownArchiveStatus() *base.ArchiveStatus {
	a := n.archiver.Load()
	if a == nil {
		return nil
	}
	status, _ := a.Status()
	return &status
}

// measureArchive returns the metrics of this node's archiver, or nil if this node has no archive.
func (n *Node) measureArchive() *metrics.ArchivePart {
	status := n.ownArchiveStatus()
	if status == nil {
		return nil
	}
	p := &metrics.ArchivePart{Status: *status}
	p.Uploaded, p.Errors, p.Gaps = n.archiver.Load().Counts()
	return p
}

// rekeyArchive makes the archive readable with this node's current master key.
func (n *Node) rekeyArchive(ctx context.Context) error {
	a := n.archiver.Load()
	if a == nil || n.cfg.Storage.Keys == nil || !n.site.HasLog() {
		return nil
	}
	if err := a.Rekey(ctx); err != nil {
		return fmt.Errorf("the data keys were rotated, but the archive still needs the previous master key; keep that key and retry: %w", err)
	}
	return nil
}

// archiveSource implements archiver.Source. It bypasses permissions, the audit log and the metrics of calls.
type archiveSource struct{ n *Node }

// Leads implements archiver.Source.
func (s archiveSource) Leads() bool { return s.n.hasArchiveDuty() && s.n.site.Archives() }

// hasArchiveDuty reports whether this node archives on a primary, or replays on a standby.
func (n *Node) hasArchiveDuty() bool {
	return n.member == nil || n.member.archiveDuty.IsHeldBy(n.id, n.member.cluster.LeadsCatalog())
}

// Now implements archiver.Source.
func (s archiveSource) Now() base.Version { return base.VersionAt(s.n.host.Now()) }

// Lineage implements archiver.Source.
func (s archiveSource) Lineage() (uint32, error) { return s.n.host.Lineage() }

// Identity implements archiver.Source.
func (s archiveSource) Identity() storage.Identity { return s.n.store.Identity() }

// Tick implements archiver.Source.
func (s archiveSource) Tick(ctx context.Context) error { return s.n.host.Tick(ctx) }

// Watch implements archiver.Source.
func (s archiveSource) Watch(ctx context.Context, r base.Range, cursor string) iter.Seq2[base.Event, error] {
	return s.n.host.Watch(ctx, replication.WatchRequest{Range: r, Cursor: cursor})
}

// MasterKeys implements archiver.Source.
func (s archiveSource) MasterKeys(ctx context.Context) (_ storage.BackupKeys, complete bool) {
	keys, lacking := s.n.backupKeys.Current(ctx) // nodes that do not respond are added later
	return keys, len(lacking) == 0
}

// Snapshot implements archiver.Source.
func (s archiveSource) Snapshot(ctx context.Context) (_ storage.Source, newest base.Version, _ func(), _ error) {
	policy, err := s.n.policyToSave(ctx, true) // read before the snapshot, so that the policy is not newer than any restore point of the base
	if err != nil {
		return nil, 0, nil, err
	}
	from, release, err := s.n.snapshot(ctx)
	if err != nil {
		return nil, 0, nil, err
	}
	newest = s.n.host.NewestIn(from)
	from, done := s.n.lend(ctx, from, release)
	return policy.addTo(from), newest, done, nil
}
