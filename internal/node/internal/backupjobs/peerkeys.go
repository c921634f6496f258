package backupjobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/storage"
)

// A backup can also be decrypted with the master key of a node that was down when the backup was created, because it is sealed
// for the last public key that the node shared. The node may return with another master key, so its current public key is added
// once it responds.

const (
	// peerKeysInterval is how often public keys are refreshed.
	peerKeysInterval = time.Minute
	// PeerKeysRetry is how often they are refreshed while a backup is waiting for the key of some node.
	PeerKeysRetry = 5 * time.Second
	// maxAwaitingBackups bounds the backups that wait for keys. It covers hourly backups during an outage of ten days. Older backups
	// keep the keys that they have.
	maxAwaitingBackups = 256
)

// meansUnresponsive reports whether the reason for which a node's key is missing is that the node, or its key provider, did not
// respond.
func meansUnresponsive(reason string) bool { return reason == nodeSilent || reason == providerSilent }

// rememberKeys stores the result of Current in the journal. It keeps the last known key of an unresponsive node, and drops the
// keys of former members.
func (k *Keys) rememberKeys(current map[string]*cryptfs.Recipient, lacking map[string]string) {
	k.journal.UpdatePeerKeys(func(s *journal.PeerKeys) {
		last := map[string]*cryptfs.Recipient{}
		maps.Copy(last, current)
		for node, reason := range lacking {
			key, known := s.Last[node]
			switch {
			case !meansUnresponsive(reason):
				last[node] = nil
			case known:
				last[node] = key
			}
		}
		s.Last = last
	})
}

// encryptsForPeers reports whether this node is in a cluster and encrypts its backups.
func (k *Keys) encryptsForPeers() bool {
	own := k.recipient.Load()
	mayHaveKeyPair := own == nil || own.Recipient != nil
	return k.Cluster != nil && k.master != nil && mayHaveKeyPair
}

// ForNewBackup is like Current, but uses the last known keys of unresponsive nodes. awaited lists the nodes whose current keys
// should be added to the backup later.
func (k *Keys) ForNewBackup(ctx context.Context) (keys storage.BackupKeys, lacking map[string]string, awaited []string) {
	keys, lacking = k.Current(ctx)
	if !k.encryptsForPeers() {
		return keys, lacking, nil
	}
	k.rememberKeys(keys.Others, lacking)
	awaited = slices.Sorted(maps.Keys(lacking))
	size := 0
	for _, key := range keys.Others {
		size += len(key.Wrapped) + recipientExtras
	}
	last := k.journal.PeerKeys().Last
	for _, node := range awaited {
		if key := last[node]; key != nil && size+len(key.Wrapped) <= maxRecipientBytes {
			size += len(key.Wrapped) + recipientExtras
			keys.Others[node] = key
			delete(lacking, node)
		}
	}
	return keys, lacking, awaited
}

// awaitKeys sets the nodes whose keys are still to be added to a backup.
func (k *Keys) awaitKeys(dir string, nodes []string) {
	dir = backups.Resolved(dir)
	k.journal.UpdatePeerKeys(func(s *journal.PeerKeys) {
		list := slices.DeleteFunc(slices.Clone(s.Awaiting), func(b journal.AwaitingBackup) bool { return b.Dir == dir })
		if len(nodes) > 0 {
			list = append(list, journal.AwaitingBackup{Dir: dir, Nodes: nodes})
		}
		s.Awaiting = list[max(0, len(list)-maxAwaitingBackups):]
	})
}

// KeepPeerKeys refreshes the public keys of the other nodes and adds them to the backups that await them, until ctx is done. It may
// block on the disk that holds a backup. isMember is false on a node without replicas.
func (k *Keys) KeepPeerKeys(ctx context.Context, isMember bool) {
	var asked time.Time
	for backoff.Sleep(ctx, PeerKeysRetry) {
		if k.Down() || !k.encryptsForPeers() {
			continue
		}
		k.recheckOwnKey(ctx)
		saved, members := k.journal.PeerKeys(), k.Cluster.Members()
		others := len(members) - 1
		if !isMember {
			others = len(members)
		}
		if len(saved.Awaiting) == 0 && len(saved.Last) == others && time.Since(asked) < peerKeysInterval {
			continue
		}
		asked = time.Now()
		k.forgetOlderBackup(ctx)
		keys, lacking := k.Current(ctx)
		k.rememberKeys(keys.Others, lacking)
		var failure error
		for _, b := range saved.Awaiting {
			failure = cmp.Or(failure, k.completeBackup(ctx, b, keys.Others, members))
		}
		if failure != nil && ctx.Err() == nil {
			k.Logger.Warn("cannot add the master key of a node to a backup; will retry", "error", failure)
			backoff.Sleep(ctx, peerKeysInterval)
		}
	}
}

// completeBackup adds the awaited keys that have become available to a backup. It returns only errors that a retry may fix.
func (k *Keys) completeBackup(ctx context.Context, b journal.AwaitingBackup, current map[string]*cryptfs.Recipient, members []string) error {
	added := map[string]*cryptfs.Recipient{}
	var remaining []string
	for _, node := range b.Nodes {
		if current[node] != nil {
			added[node] = current[node]
		} else if slices.Contains(members, node) {
			remaining = append(remaining, node)
		}
	}
	if len(added) > 0 {
		switch err := storage.AddBackupKeys(ctx, b.Dir, storage.BackupKeys{Own: k.master, Others: added}); {
		case errors.Is(err, base.ErrInvalid), errors.Is(err, base.ErrCorrupt), errors.Is(err, base.ErrTooLarge):
			k.Logger.Warn("cannot add master keys to a backup; if it still exists, rekey it", "backup", b.Dir, "nodes", b.Nodes, "error", err)
			remaining = nil
		case err != nil:
			return err
		default:
			k.keysAdded(b.Dir, added)
		}
	}
	if len(remaining) < len(b.Nodes) {
		k.awaitKeys(b.Dir, remaining)
	}
	return nil
}

// keysAdded removes nodes from a backup's list of lacking keys, on disk and in memory, and updates the alert.
func (k *Keys) keysAdded(dir string, added map[string]*cryptfs.Recipient) {
	lacking := backups.Lacking(dir)
	for node := range added {
		delete(lacking, node)
		k.State.KeyAdded(dir, node)
		k.Logger.Info("added the master key of a node to a backup", "backup", dir, "peer", node)
	}
	k.markLacking(dir, lacking)
	k.UpdateAlert()
}

// forgetOlderBackup clears the alert about a backup once another node has created a newer one. That node raises the alert if its
// backup lacks keys too.
func (k *Keys) forgetOlderBackup(ctx context.Context) {
	dir, lacking := k.State.LackingKeys()
	if len(lacking) == 0 {
		return
	}
	noted := k.State.NewestTime()
	for _, a := range k.Cluster.AskForKeys(ctx) {
		var answer keyAnswer
		if a.Node == k.id || a.Err != nil || json.Unmarshal(a.Body, &answer) != nil {
			continue
		}
		if answer.Made.After(noted) && answer.Made.Before(k.Clock().Add(backups.ClockTolerance)) {
			k.State.Supersede(dir)
			k.UpdateAlert()
			return
		}
	}
}

// recheckOwnKey clears the alert about a backup in a shared directory once another node has added this node's key to the backup.
func (k *Keys) recheckOwnKey(ctx context.Context) {
	dir, lacking := k.State.LackingKeys()
	if lacking[k.id] != "" && storage.OpenBackup(ctx, k.master, dir) == nil {
		k.State.KeyAdded(dir, k.id)
		k.UpdateAlert()
	}
}
