package backupjobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/storage"
)

const (
	// recipientPause is between two attempts to have the master key of this node wrap a key pair.
	recipientPause = time.Minute
	// keyAttempts and keyPause are for nodes that have just started, and are about to have a key pair.
	keyAttempts = 3
	keyPause    = time.Second
	// maxRecipientBytes bounds what a backup has for other nodes: ninety of them, with the longest keys
	// that may be. In base64, and beside the files of 1,024 shards, that fits into a manifest.
	maxRecipientBytes = 400 << 10
	recipientExtras   = 200 // bytes of a sealed key beside the wrapped one
)

// Why the master key of a node is lacking for the moment.
const (
	nodeSilent     = "it is not responding"
	providerSilent = "its key provider is not responding"
)

// keyAnswer is the answer of a node to AskForKeys. Versions that do not know the question answer with a
// report, which has no backup_key.
type keyAnswer struct {
	Key *backupKey `json:"backup_key"`
	// Made is when the node last completed a backup since its start. Versions up to 0.6.0 do not send it.
	Made time.Time `json:"made,omitzero"`
}

// backupKey is what others need so that the master key of this node opens their backups.
type backupKey struct {
	Recipient *cryptfs.Recipient `json:"recipient,omitempty"`
	Wait      bool               `json:"wait,omitempty"` // there will be one in a moment
}

// Keys decides which master keys open the backups that a node makes. Its methods may be called concurrently.
type Keys struct {
	Env
	id      string           // of the node
	master  cryptfs.Provider // nil without encryption
	journal *journal.Journal
	// recipient is how other nodes have the master key of this one open their backups; nil until it is made.
	recipient atomic.Pointer[backupKey]
	made      atomic.Pointer[time.Time] // see keyAnswer
}

// NewKeys returns the keys of a node, whose journal remembers those of the other nodes.
func NewKeys(env Env, master cryptfs.Provider, saved *journal.Journal) *Keys {
	return &Keys{Env: env, id: env.Identity().NodeID, master: master, journal: saved}
}

// RenewRecipient replaces the key pair after a rotation, which may have changed the master key.
func (k *Keys) RenewRecipient(ctx context.Context) error {
	r, err := cryptfs.NewRecipient(ctx, k.master)
	if err == nil {
		k.recipient.Store(&backupKey{Recipient: r})
	}
	return err
}

// PrepareRecipient makes the key pair for which other nodes seal the keys of their backups. The key service may not
// answer for a while.
func (k *Keys) PrepareRecipient(ctx context.Context) {
	for ok := true; ok; ok = backoff.Sleep(ctx, recipientPause) {
		r, err := cryptfs.NewRecipient(ctx, k.master)
		if err == nil {
			k.recipient.CompareAndSwap(nil, &backupKey{Recipient: r}) // that of RenewRecipient may be newer
			return
		}
		if ctx.Err() == nil {
			k.Logger.Warn("this node's master key cannot open other nodes' backups yet; will retry", "error", err)
		}
	}
}

// Answer returns this node's response to [Cluster.AskForKeys].
func (k *Keys) Answer() ([]byte, error) {
	key := k.recipient.Load()
	if key == nil {
		key = &backupKey{Wait: k.master != nil}
	}
	answer := keyAnswer{Key: key}
	if made := k.made.Load(); made != nil {
		answer.Made = *made
	}
	return json.Marshal(answer)
}

// Current returns the master keys that are to open a backup: that of this node and those of all others. lacking has
// the nodes whose master keys will not open it, with the reason.
func (k *Keys) Current(ctx context.Context) (keys storage.BackupKeys, lacking map[string]string) {
	keys.Own = k.master
	if k.Cluster == nil {
		return keys, nil
	}
	for attempt := 1; ; attempt++ {
		wait, size := false, 0
		keys.Others, lacking = map[string]*cryptfs.Recipient{}, map[string]string{}
		for _, a := range k.Cluster.AskForKeys(ctx) {
			if a.Node == k.id {
				continue
			}
			key, problem := decodeBackupKey(a)
			if problem == "" && size+len(key.Recipient.Wrapped) > maxRecipientBytes {
				problem = "the backup has no room for more keys"
			}
			if problem != "" {
				comesSoon := key != nil && key.Wait
				lacking[a.Node], wait = problem, wait || comesSoon
				continue
			}
			size += len(key.Recipient.Wrapped) + recipientExtras
			keys.Others[a.Node] = key.Recipient
		}
		own := k.recipient.Load()
		hasNoKeyPair := own != nil && own.Recipient == nil && !own.Wait
		if keys.Own == nil || hasNoKeyPair {
			if wait || len(keys.Others) > 0 {
				return keys, map[string]string{k.id: "it has no master key although other nodes do, so the backup is NOT ENCRYPTED"}
			}
			return keys, nil
		}
		if !wait || attempt == keyAttempts || !backoff.Sleep(ctx, keyPause) {
			return keys, lacking
		}
	}
}

// decodeBackupKey returns what a node has answered, and why its master key will not open the backup; "" if it will.
func decodeBackupKey(a cluster.Answer) (key *backupKey, problem string) {
	var answer keyAnswer
	switch {
	case a.Err != nil || json.Unmarshal(a.Body, &answer) != nil:
		return nil, nodeSilent
	case answer.Key == nil:
		return nil, "it runs an older version"
	case answer.Key.Recipient == nil && answer.Key.Wait:
		return answer.Key, providerSilent
	case answer.Key.Recipient == nil:
		return answer.Key, "it has no master key"
	}
	return answer.Key, ""
}

// AllowPlaintext returns ErrInvalid if the cluster requires encryption or another node encrypts its data, and ErrUnavailable if too
// few nodes respond to tell.
func (k *Keys) AllowPlaintext(ctx context.Context) error {
	if k.Cluster == nil {
		return nil
	}
	if k.Cluster.KnownRequirements().Encryption {
		return fmt.Errorf("%w: the cluster requires encryption, but this node has no master key; use another node, "+
			"or restart this one with --key-file or Encryption.Keys", base.ErrInvalid)
	}
	answers, silent := k.Cluster.AskForKeys(ctx), 0
	for _, a := range answers {
		key, _ := decodeBackupKey(a)
		encrypts := key != nil && (key.Recipient != nil || key.Wait)
		switch {
		case a.Node == k.id:
		case a.Err != nil:
			silent++
		case encrypts:
			return fmt.Errorf("%w: node %s encrypts its data, but this node has no master key; restart it with --key-file or Encryption.Keys", base.ErrInvalid, a.Node)
		}
	}
	if 2*silent >= len(answers) && !k.Cluster.NobodyEncrypts() {
		return fmt.Errorf("%w: too few nodes respond to tell whether the cluster is encrypted", base.ErrUnavailable)
	}
	return nil
}

// Rekey gives an encrypted backup the current master keys of this node and of all others. All have to answer: the key
// of a silent node may be the only one that is kept in a safe place.
func (k *Keys) Rekey(ctx context.Context, dir string) error {
	keys, lacking := k.Current(ctx)
	for _, node := range slices.Sorted(maps.Keys(lacking)) {
		if why := lacking[node]; isSilent(why) {
			return fmt.Errorf("%w: the backup would lose the master key of node %s: %s; nothing was changed. Retry when the node responds, or remove it",
				base.ErrUnavailable, node, why)
		}
	}
	if err := storage.RekeyBackup(ctx, dir, keys.Own, keys); err != nil {
		return err
	}
	k.awaitKeys(dir, slices.Sorted(maps.Keys(lacking)))
	if k.markLacking(dir, lacking); k.State.IsNewest(dir) {
		k.noteLacking(dir, lacking)
	}
	return nil
}

// NoteBackup records a completed backup, with the results of ForNewBackup.
func (k *Keys) NoteBackup(dir string, lacking map[string]string, awaited []string) {
	k.made.Store(new(k.Clock()))
	if k.Cluster == nil {
		if err := backups.MarkOwner(dir, k.DirectoryID()); err != nil {
			k.Logger.Warn("failed to record which node the backup is from", "backup", dir, "error", err)
		}
	}
	k.markLacking(dir, lacking)
	k.noteLacking(dir, lacking)
	k.awaitKeys(dir, awaited)
}

// markLacking notes beside a backup whose master keys do not open it, for the next start.
func (k *Keys) markLacking(dir string, lacking map[string]string) {
	if err := backups.MarkLacking(dir, lacking); err != nil {
		k.Logger.Warn("failed to record which nodes cannot open the backup", "backup", dir, "error", err)
	}
}

// noteLacking notes whose master keys do not open the newest backup.
func (k *Keys) noteLacking(dir string, lacking map[string]string) {
	k.State.SetNewest(dir, k.Clock(), lacking)
	k.UpdateAlert()
}

// UpdateAlert tells of members whose master keys do not open the newest backup that this node has made, or has found
// where it makes its own.
func (k *Keys) UpdateAlert() {
	dir, lacking := k.State.LackingKeys()
	if k.Cluster != nil && len(lacking) > 0 {
		members := k.Cluster.Members()
		maps.DeleteFunc(lacking, func(node, _ string) bool { return !slices.Contains(members, node) })
	}
	var nodes []string
	for _, node := range slices.Sorted(maps.Keys(lacking)) {
		nodes = append(nodes, fmt.Sprintf("%s (%s)", node, lacking[node]))
	}
	k.Alert(AlertKeys, fmt.Sprintf("the latest backup, %s, cannot be opened with the master keys of %s; it becomes unreadable if the other nodes' keys are lost",
		dir, strings.Join(nodes, ", ")), len(nodes) > 0)
}

// CheckOwn finds out whether the master key of this node opens a backup that it has found. Of one that it has made it
// also recalls the others.
func (k *Keys) CheckOwn(ctx context.Context, dir, maker string) {
	if k.State.IsNewest(dir) {
		return
	}
	err := storage.OpenBackup(ctx, k.master, dir)
	lacking := map[string]string{}
	if maker == k.id {
		maps.Copy(lacking, backups.Lacking(dir))
	}
	switch {
	case errors.Is(err, base.ErrInvalid):
		lacking[k.id] = err.Error()
	case err != nil:
		return
	}
	k.noteLacking(dir, lacking)
}
