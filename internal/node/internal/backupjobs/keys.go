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
	// recipientPause is the time between attempts to create this node's key pair, which needs the key provider to wrap it.
	recipientPause = time.Minute
	// Current asks for keys up to keyAttempts times, keyPause apart, because a node that has just started may still be creating its
	// key pair.
	keyAttempts = 3
	keyPause    = time.Second
	// maxRecipientBytes bounds the sealed keys for other nodes in one backup. It allows ninety nodes with the longest possible keys.
	// In base64, that still fits into a manifest together with the files of 1,024 shards.
	maxRecipientBytes = 400 << 10
	recipientExtras   = 200 // size of a cryptfs.SealedKey apart from its wrapped private key
)

// The temporary reasons why a node's master key cannot decrypt a backup.
const (
	nodeSilent     = "it is not responding"
	providerSilent = "its key provider is not responding"
)

// keyAnswer is a node's response to AskForKeys. Older versions that do not know the request respond with a node report, which has no
// backup_key field.
type keyAnswer struct {
	Key *backupKey `json:"backup_key"`
	// Made is when the node last completed a backup since its start. Versions up to 0.6.0 do not send it.
	Made time.Time `json:"made,omitzero"`
}

// backupKey is what other nodes need in order to make their backups decryptable with this node's master key.
type backupKey struct {
	Recipient *cryptfs.Recipient `json:"recipient,omitempty"`
	Wait      bool               `json:"wait,omitempty"` // the node is still creating its key pair
}

// Keys decides which master keys can decrypt ("open") the backups that a node creates. Each node has a key pair, its recipient,
// whose private key is wrapped by the node's master key. A backup's data key is sealed for the recipient of every other node. The
// methods may be called concurrently.
type Keys struct {
	Env
	id      string           // this node's ID
	master  cryptfs.Provider // nil without encryption
	journal *journal.Journal
	// recipient is this node's key pair; nil until it has been created.
	recipient atomic.Pointer[backupKey]
	made      atomic.Pointer[time.Time] // when this node last completed a backup; see keyAnswer.Made
}

// NewKeys returns the Keys of a node. saved is the node's journal, which stores the public keys of the other nodes.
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

// PrepareRecipient creates the key pair for which other nodes seal the data keys of their backups. It retries until ctx is done,
// because the key provider may be unavailable for a while.
func (k *Keys) PrepareRecipient(ctx context.Context) {
	for ok := true; ok; ok = backoff.Sleep(ctx, recipientPause) {
		r, err := cryptfs.NewRecipient(ctx, k.master)
		if err == nil {
			k.recipient.CompareAndSwap(nil, &backupKey{Recipient: r}) // do not overwrite a newer key pair from RenewRecipient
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

// Current returns the keys with which a new backup should be decryptable: this node's master key, and the public keys of all other
// nodes. lacking maps each node whose master key will not be able to decrypt the backup to the reason.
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

// decodeBackupKey decodes a node's response. problem says why the node's master key cannot be used for a backup, and is "" if it
// can.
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

// Rekey makes an encrypted backup decryptable with the current master keys of this node and all others. All nodes must respond,
// because the key of an unresponsive node may be the only one that is kept in a safe place.
func (k *Keys) Rekey(ctx context.Context, dir string) error {
	keys, lacking := k.Current(ctx)
	for _, node := range slices.Sorted(maps.Keys(lacking)) {
		if why := lacking[node]; meansUnresponsive(why) {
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

// markLacking records on disk, next to a backup, which nodes' master keys cannot decrypt it, so that the alert survives a restart.
func (k *Keys) markLacking(dir string, lacking map[string]string) {
	if err := backups.MarkLacking(dir, lacking); err != nil {
		k.Logger.Warn("failed to record which nodes cannot open the backup", "backup", dir, "error", err)
	}
}

// noteLacking records in memory that dir is the newest backup and which nodes' master keys cannot decrypt it, and updates the alert.
func (k *Keys) noteLacking(dir string, lacking map[string]string) {
	k.State.SetNewest(dir, k.Clock(), lacking)
	k.UpdateAlert()
}

// UpdateAlert raises or clears the alert about members whose master keys cannot decrypt the newest backup. That is the newest backup
// that this node has created, or has found in its backup directory.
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

// CheckOwn checks whether this node's master key can decrypt a backup that it has found in its backup directory, and updates the
// alert. maker is the node that created the backup. If that is this node, CheckOwn also reloads the list that markLacking wrote.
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
