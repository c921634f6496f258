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

// backupGrace is how long a call about a backup may go on after its context has ended. A key provider is given up before.
const backupGrace = 2 * outside.Grace

// manageBackup is manage for work on the disk of a backup. That disk may hang: then fn is left behind.
func (n *Node) manageBackup(ctx context.Context, c call, ready func(context.Context) error, fn func() error) error {
	return n.manage(ctx, c, -1, ready, func() error {
		ended := make(chan error, 1)
		go func() { ended <- fn() }()
		if returned, err := outside.Outlast(ctx, backupGrace, ended); returned {
			return err
		}
		return &base.Error{Outcome: base.OutcomeUnknown, Err: fmt.Errorf("%w: an operation on %s is blocked; check its disk", base.GivenUp(ctx), c.about)}
	})
}

// Backup writes a consistent copy of everything that was acknowledged before
// the call, in the whole cluster, into a new directory, with the roles if they are asked for. On a node with a schedule
// the backup counts once it is verified, if it has all that those have, since it postpones the next scheduled one.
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

// makeBackup is Backup, but for noting what it made; that is zero if there is no backup.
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
	if err := apart(n.cfg.Dir, dir); err != nil {
		return err
	}
	if err := notInABackup(dir); err != nil {
		return err
	}
	// Such a backup counts among those that a schedule keeps, so older ones would be removed for it.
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

// lendSnapshot is snapshot with a state that is released also when the call or the node ends.
func (n *Node) lendSnapshot(ctx context.Context) (storage.Source, func(), error) {
	from, release, err := n.snapshot(ctx)
	if err != nil {
		return nil, nil, err
	}
	from, done := n.lend(ctx, from, release)
	return from, done, nil
}

// lend returns a snapshot that is also released when ctx or the node ends.
func (n *Node) lend(ctx context.Context, from storage.Source, release func()) (storage.Source, func()) {
	lasting, cancel := n.life.Until(ctx)
	from, done := storage.Lend(lasting, from, release, func() error {
		if n.life.Down() {
			return n.life.refusal()
		}
		return base.GivenUp(ctx)
	})
	return from, func() { done(); cancel() }
}

// snapshot returns a consistent state of everything that was acknowledged before the call, and what releases it.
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

// RemoveBackup deletes a backup. One by hand no longer postpones the schedule. One of the schedule still does: a job that
// takes each to another place would have backups made without a pause.
func (n *Node) RemoveBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "removebackup", about: dir}, n.auditable, func() error {
		err := backups.Remove(dir)
		_, gone := errors.AsType[*base.Error](err) // in part
		if (err == nil || gone) && n.cfg.Backup.Every != 0 && !backups.Scheduled(filepath.Base(dir)) {
			n.forgetBackup(ctx, dir)
		}
		return err
	})
}

// forgetBackup has a backup that was removed or is corrupt count on no node that can be reached.
func (n *Node) forgetBackup(ctx context.Context, dir string) {
	dir = backups.Resolved(dir)
	n.backups.Forget(dir)
	if n.member != nil {
		n.askAll(ctx, question{LostBackup: dir})
	}
}

// noteVerified notes beside a backup what its verification has found. That is a help for those who
// list backups, so a disk that takes no note is no failure.
func (n *Node) noteVerified(dir string, err error) {
	if err == nil || errors.Is(err, base.ErrCorrupt) {
		if err := backups.Verified(dir, err == nil); err != nil {
			n.cfg.Logger.Warn("failed to record backup verification", "backup", dir, "error", err)
		}
	}
}

// RekeyBackup gives an encrypted backup the current master key of keys, in the place of all that it had.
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

// RekeyBackup gives an encrypted backup the current master keys of this node and of all others.
func (n *Node) RekeyBackup(ctx context.Context, dir string) error {
	return n.manageBackup(ctx, call{name: "rekeybackup", about: dir}, n.begin, func() error {
		if n.cfg.Storage.Keys == nil {
			return errNoMasterKey()
		}
		return n.backupKeys.Rekey(ctx, dir)
	})
}
