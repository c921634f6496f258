package redis

import (
	"cmp"
	"encoding/binary"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// keyHash stands for a primary. A collision only makes a transaction wait, or share a commit.
type keyHash uint64

func hashOf(primary string) keyHash { return keyHash(xxhash.Sum64String(primary)) }

// keyView is a digest of what a transaction has read of a key. Transactions with the same view may publish in any order. Other
// readers may not: if a write came between them, a subscriber would hear the old value last.
type keyView uint64

// exclusive is the view of a transaction that shares the key with no other, such as one that writes it.
const exclusive keyView = 0

func (v keyView) with(part uint64) keyView {
	const multiplier = 0x9e3779b97f4a7c15 // odd, so no difference is lost
	mixed := (uint64(v) ^ part) * multiplier
	return keyView(max(mixed^mixed>>32, 1))
}

func (v keyView) withReply(reply *proto.Value) keyView {
	v = v.with(uint64(reply.Kind)).with(uint64(reply.Int)).with(uint64(len(reply.Items)))
	v = v.with(xxhash.Sum64String(reply.Text)).with(xxhash.Sum64(reply.Bytes))
	for i := range reply.Items {
		v = v.withReply(&reply.Items[i])
	}
	return v
}

// keyUse is a key that a command of a transaction has read or written.
type keyUse struct {
	key  keyHash
	view keyView
}

// mergeUses returns one use for each key.
func mergeUses(uses []keyUse) (merged []keyUse) {
	slices.SortFunc(uses, func(a, b keyUse) int { return cmp.Or(cmp.Compare(a.key, b.key), cmp.Compare(a.view, b.view)) })
	for _, use := range slices.Compact(uses) {
		last := len(merged) - 1
		switch {
		case last < 0 || merged[last].key != use.key:
			merged = append(merged, use)
		case merged[last].view != exclusive: // which sorts first
			merged[last].view = merged[last].view.with(uint64(use.view))
		}
	}
	return merged
}

// noteKeys records the keys of a command, which has primaries in their place, if it is part of an EXEC or a script.
func (t *txn) noteKeys(cmd *command, args arguments, at keySpec, reply *proto.Value) {
	nested := t.call != nil && t.call.cmd != cmd
	if at.first == 0 || !nested {
		return
	}
	view := exclusive
	if !cmd.is(writes) {
		for _, arg := range args {
			view = view.with(xxhash.Sum64(arg))
		}
		view = view.withReply(reply)
	}
	for i := at.first; i <= at.last; i += at.step {
		t.publisherKeys = append(t.publisherKeys, keyUse{keyHash(xxhash.Sum64(args[i])), view})
	}
}

// noteWatched is noteKeys for a watched key.
func (t *txn) noteWatched(key string, f fingerprint) {
	t.publisherKeys = append(t.publisherKeys, keyUse{hashOf(key), exclusive.with(binary.BigEndian.Uint64(f[:]))})
}
