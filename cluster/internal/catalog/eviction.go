package catalog

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const evictionPrimary = "eviction"

func evictionKey() base.Key { return base.K(evictionPrimary, "") }

// EncodeEviction encodes eviction rules, which must be valid, as a record. An empty prefix stands for EvictionRule.All.
func EncodeEviction(rules []base.EvictionRule) []byte {
	return wire.AppendList([]byte{recordVersion}, rules, func(buf []byte, r base.EvictionRule) []byte {
		return wire.AppendUvarint(wire.AppendString(buf, r.Prefix), uint64(r.MaxBytes))
	})
}

// EncodeOnlyEviction encodes a State that contains only the given eviction rules, which must be valid.
func EncodeOnlyEviction(rules []base.EvictionRule) []byte {
	s := State{items: []base.Item{{Key: evictionKey(), Value: EncodeEviction(rules), Version: 1}}}
	return s.Encode()
}

// FirstEviction returns the write that gives a new cluster its eviction rules, for State.Found. The rules must be valid.
func FirstEviction(rules []base.EvictionRule) base.Write {
	return base.Write{Kind: base.WritePut, Key: evictionKey(), Value: EncodeEviction(rules)}
}

func decodeEviction(buf []byte) ([]base.EvictionRule, error) {
	fault := func(rules *[]base.EvictionRule) string {
		if err := base.CheckEviction(*rules); err != nil {
			return err.Error()
		}
		return ""
	}
	return decode("eviction rules", buf, recordVersion, fault, func(r *wire.Reader) []base.EvictionRule {
		return wire.ReadList(r, base.MaxEvictionRules, 2, func(r *wire.Reader) base.EvictionRule {
			prefix := r.String(base.MaxPrimaryBytes)
			return base.EvictionRule{Prefix: prefix, All: prefix == "", MaxBytes: int64(r.Number(base.MaxEvictionBytes))}
		})
	})
}

// Eviction returns the eviction rules, and whether they were ever set.
func (s *State) Eviction() (rules []base.EvictionRule, set bool) {
	return s.eviction, s.versions[evictionKey()] != 0
}

// SetEviction replaces the eviction rules. The error wraps base.ErrInvalid for rules that are not valid.
func (s *State) SetEviction(rules []base.EvictionRule) ([]base.Write, error) {
	if err := base.CheckEviction(rules); err != nil {
		return nil, err
	}
	old, set := s.Eviction()
	if err := s.checkFounded(); err != nil || set && slices.Equal(old, rules) {
		return nil, err
	}
	return s.change().put(evictionKey(), EncodeEviction(rules)).done(), nil
}
