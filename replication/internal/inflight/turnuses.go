package inflight

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// maxTurnKeys bounds the keys of a transaction that takes turns. Larger transactions rely on the shards' precedence rule
// instead, see replication/WAITING.md.
const maxTurnKeys = 256

// use is what a transaction does with a key.
type use struct {
	key  uint64 // see hashKey
	mode useMode
}

// useMode tells which transactions can use a key together: those with the same mode, unless it is useExclusive. The numbers are part
// of the format.
type useMode uint8

const (
	useExclusive useMode = iota
	useRead
	useAdd
	useOnAnchor // a write that takes no lock
)

func (m useMode) conflicts(other useMode) bool { return m == useExclusive || m != other }

// usesOf returns how a transaction uses each of its keys, or nil if it has more than maxTurnKeys. p may be nil.
func usesOf(txn *logentry.Txn, p *plan) []use {
	var all []use
	sharing := txn.Writes() <= logentry.MaxHotWrites
	for i := range txn.Parts {
		cmd := &txn.Parts[i].Command
		if len(all)+len(cmd.Reads)+len(cmd.Writes) > maxTurnKeys {
			return nil
		}
		for _, read := range cmd.Reads {
			if !cmd.ReadsPresence(read) {
				all = append(all, use{hashKey(read.Key), useRead})
			}
		}
		for j := range cmd.Writes {
			w, mode := &cmd.Writes[j], useExclusive
			switch {
			case w.Kind == base.WriteCheck:
				mode = useRead
			case sharing && w.Kind == base.WriteAdd && w.Cond.Kind != base.CondVersion:
				mode = useAdd
			case p != nil && p.anchor == txn.Parts[i].Shard:
				mode = useOnAnchor
			}
			all = append(all, use{hashKey(w.Key), mode})
		}
	}
	return mergeUses(all)
}

// mergeUses sorts uses by key, and leaves one for each. A key that is used in two ways is used exclusively.
func mergeUses(all []use) []use {
	slices.SortFunc(all, func(a, b use) int { return cmp.Compare(a.key, b.key) })
	merged := all[:0]
	for _, u := range all {
		switch last := len(merged) - 1; {
		case last < 0 || merged[last].key != u.key:
			merged = append(merged, u)
		case merged[last].mode != u.mode:
			merged[last].mode = useExclusive
		}
	}
	return merged
}

// turnMessage is a request to the cluster's Queue, or its response.
type turnMessage struct {
	// waiting means "I want my turn" in a request, and "ask again" in a response. A request without it ends the turn.
	waiting bool
	// uses has the keys of the transaction in a request, and those on which it conflicts with others in a response.
	uses []use
}

const turnVersion = 1

// encode returns version u8 | waiting u8 | count, uses: key u64, mode u8.
func (m turnMessage) encode() []byte {
	buf := []byte{turnVersion, 0}
	if m.waiting {
		buf[1] = 1
	}
	return wire.AppendList(buf, m.uses, func(buf []byte, u use) []byte { return append(wire.AppendUint64(buf, u.key), byte(u.mode)) })
}

func decodeTurnMessage(buf []byte) (m turnMessage, _ error) {
	r := wire.NewReader(buf)
	if version := r.Byte(); r.Err() == nil && version != turnVersion {
		r.Fail("version %d, supported is %d", version, turnVersion)
	}
	m.waiting = r.Number(1) == 1
	m.uses = wire.ReadList(r, maxTurnKeys, 9, func(r *wire.Reader) use {
		return use{r.Uint64(), useMode(r.Number(uint64(useOnAnchor)))}
	})
	if err := r.Close(); err != nil {
		return m, fmt.Errorf("%w: turn of a transaction: %w", base.ErrInvalid, err)
	}
	return m, nil
}
