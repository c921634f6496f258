package node

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/storage"
)

// backupGrace is how long a backup operation may keep running after its context has ended. It is longer than outside.Grace, so that a
// hanging key provider is abandoned first.
const backupGrace = 2 * outside.Grace

// manageBackup is manage for an operation on a backup directory. That disk may hang, in which case manageBackup returns backupGrace
// after ctx has ended and leaves fn running.
func (n *Node) manageBackup(ctx context.Context, c call, ready func(context.Context) error, fn func() error) error {
	return n.manage(ctx, c, -1, ready, func() error {
		ended := make(chan error, 1)
		go func() { ended <- fn() }()
		if returned, err := outside.WaitWithGrace(ctx, backupGrace, ended); returned {
			return err
		}
		return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("%w: an operation on %s is blocked; check its disk", base.ContextEndedError(ctx), c.about)}
	})
}

// Backup writes a consistent copy of all writes that the cluster acknowledged before the call into a new directory. The copy includes
// the roles if roles is set.
//
// A manual backup postpones the next scheduled one. On a node with a schedule, it therefore counts as the latest backup only after it
// has been verified, and only if it contains everything that a scheduled backup would.
func (n *Node) Backup(ctx context.Context, dir string, roles bool, progress func(base.Progress)) error {
	made, err := n.makeBackup(ctx, dir, roles, progress)
	switch {
	case err != nil:
	case n.cfg.Backup.Every == 0:
		n.backups.Set(dir, made)
	case roles || !n.cfg.Backup.Roles:
		n.backups.SetUnverified(dir, made)
	}
	return err
}

// makeBackup writes a backup like Backup, but does not record it as the latest one. It returns zero statistics if it fails.
func (n *Node) makeBackup(ctx context.Context, dir string, roles bool, progress func(base.Progress)) (base.BackupStats, error) {
	began, bytes := n.cfg.Clock(), int64(0)
	err := n.manageBackup(ctx, call{op: metrics.OpBackup, about: dir}, n.begin, func() error {
		return n.backup(ctx, dir, roles, func(p base.Progress) {
			bytes = p.DoneBytes
			if progress != nil {
				progress(p)
			}
		})
	})
	if err != nil {
		return base.BackupStats{}, err
	}
	now := n.cfg.Clock()
	return base.BackupStats{LastUnix: now.Unix(), Duration: now.Sub(began), Bytes: bytes}, nil
}

func (n *Node) backup(ctx context.Context, dir string, roles bool, progress func(base.Progress)) error {
	if err := checkDisjoint(n.cfg.Dir, dir); err != nil {
		return err
	}
	if err := notInABackup(dir); err != nil {
		return err
	}
	// The schedule counts a backup with such a name among those that it retains, and would remove an older one to make room for it.
	if name := filepath.Base(backups.Resolved(dir)); backups.Scheduled(name) && n.mayManage("removebackup") != nil {
		return fmt.Errorf("%w: names like %s are reserved for scheduled backups; choose another", base.ErrInvalid, name)
	}
	if n.member != nil && !cryptfs.Encrypts(ctx, n.cfg.Storage.Keys) {
		if err := n.backupKeys.AllowPlaintext(ctx); err != nil {
			return fmt.Errorf("the backup would not be encrypted: %w", err)
		}
	}
	keys, lacking, awaited := n.backupKeys.ForNewBackup(ctx)
	from, done, err := n.lendSnapshot(ctx)
	if err != nil {
		return err
	}
	defer done()
	policy, err := n.policyToSave(ctx, roles)
	if err != nil {
		return err
	}
	from = policy.addTo(from)
	err = storage.Backup(ctx, keys, n.store.KeepReserve(from, dir), n.store.Identity(), dir, progress)
	if err == nil {
		n.backupKeys.NoteBackup(dir, lacking, awaited)
	}
	return err
}

// lendSnapshot is like snapshot, but the snapshot is also released when ctx ends or the node stops.
func (n *Node) lendSnapshot(ctx context.Context) (storage.Source, func(), error) {
	from, release, err := n.snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	from, done := n.lend(ctx, from, release)
	return from, done, nil
}

// lend wraps a snapshot so that it is also released when ctx ends or the node stops. The caller must call the returned function.
func (n *Node) lend(ctx context.Context, from storage.Source, release func()) (storage.Source, func()) {
	lasting, cancel := n.life.Until(ctx)
	from, done := storage.Lend(lasting, from, release, func() error {
		if n.life.Down() {
			return n.life.refusal()
		}
		return base.ContextEndedError(ctx)
	})
	return from, func() { done(); cancel() }
}

// snapshot returns a consistent view of all writes that were acknowledged before the call, and a function that releases it.
func (n *Node) snapshot(ctx context.Context) (from storage.Source, done func(), err error) {
	if n.member != nil {
		c, err := n.member.cluster.Snapshot(ctx)
		if err != nil {
			return nil, nil, err
		}
		return c, func() { c.Close() }, nil
	}
	snap, err := n.store.NewSnapshot()
	if err != nil {
		return nil, nil, err
	}
	done = func() { _ = snap.Close() }
	// The writes in the snapshot must be durable here before they are copied.
	if err := n.host.Barrier(ctx); err != nil {
		done()
		return nil, nil, err
	}
	return snap, done, nil
}

// RemoveBackup deletes a backup. A deleted manual backup stops postponing the next scheduled one. A deleted scheduled backup still
// counts: otherwise a job that moves each backup elsewhere would make the schedule take backups continuously.
func (n *Node) RemoveBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "removebackup", about: dir}, n.auditable, func() error {
		err := backups.Remove(dir)
		_, gone := errors.AsType[*base.Error](err) // a *base.Error means that the backup was partly deleted
		if (err == nil || gone) && n.cfg.Backup.Every != 0 && !backups.Scheduled(filepath.Base(dir)) {
			n.forgetBackup(ctx, dir)
		}
		return err
	})
}

// forgetBackup tells this node and all reachable members to stop counting a backup that was removed or is corrupt.
func (n *Node) forgetBackup(ctx context.Context, dir string) {
	dir = backups.Resolved(dir)
	n.backups.Forget(dir)
	if n.member != nil {
		n.askAll(ctx, question{LostBackup: dir})
	}
}

// noteVerified stores the result of a verification with the backup. The result is only informational, for listings of backups, so a
// failure to store it is logged and not returned.
func (n *Node) noteVerified(dir string, err error) {
	if err == nil || errors.Is(err, base.ErrCorrupt) {
		if err := backups.Verified(dir, err == nil); err != nil {
			n.cfg.Logger.Warn("failed to record backup verification", "backup", dir, "error", err)
		}
	}
}

// RekeyBackup replaces all master keys that can open an encrypted backup with the current master key of keys.
func RekeyBackup(ctx context.Context, dir string, keys cryptfs.Provider) error {
	return Offline(ctx, "rekeybackup", func() error {
		if keys == nil {
			return errNoMasterKey()
		}
		return storage.RekeyBackup(ctx, dir, keys, storage.BackupKeys{Own: keys})
	})
}

func errNoMasterKey() error {
	return fmt.Errorf("%w: no master key is configured; set one in EncryptionOptions", base.ErrInvalid)
}

// RekeyBackup makes an encrypted backup readable with the current master keys of this node and of all other nodes.
func (n *Node) RekeyBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "rekeybackup", about: dir}, n.begin, func() error {
		if n.cfg.Storage.Keys == nil {
			return errNoMasterKey()
		}
		return n.backupKeys.Rekey(ctx, dir)
	})
}
