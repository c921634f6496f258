package storage

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage/internal/keyenc"
	"github.com/distributedcache/cache/storage/internal/records"
)

// Change is an entry in the watch history of a shard. It describes what a command did to a key, or to a range of keys.
type Change struct {
	Kind    base.EventKind // EventPut to EventDeleteRange, or ChangePutKey
	Version base.Version   // of the command
	Key     base.Key
	End     base.Key // for EventDeleteRange: the exclusive end of the range
	Record  Record   // for EventPut: the new record
	// Previous is the key's record before the change, or the zero Record for a new key. It is nil unless it was recorded, which
	// needs cluster format 9.
	Previous *Record
}

// previousFlag is set in the kind byte of an entry that has a previous record. The record follows that byte, after its length as a
// u32, and is empty for a new key.
const (
	previousFlag        = 0x40
	previousLengthBytes = 4
)

// ChangePutKey is the kind of an entry that has only the key of a put. Only ChangeRequest.PutKeys returns it. It needs cluster format 7.
const ChangePutKey base.EventKind = 0x80

// IsPut reports whether the change is a put, with or without its record.
func (c *Change) IsPut() bool { return c.Kind == base.EventPut || c.Kind == ChangePutKey }

// Position returns the position of the change in the history.
func (c *Change) Position() base.Position { return base.Position{Version: c.Version, Key: c.Key} }

// Bytes returns the approximate memory size of the change.
func (c *Change) Bytes() int {
	bytes := c.Key.Bytes() + c.End.Bytes() + len(c.Record.Value) + changeOverhead
	if c.Previous != nil {
		bytes += len(c.Previous.Value)
	}
	return bytes
}

// changeOverhead is the approximate memory size of a Change without its keys and values.
const changeOverhead = 100

// PutChange writes a history entry. Its position must be greater than those of the entries in all earlier batches.
func (b *Batch) PutChange(shard base.ShardID, c *Change) {
	n := 1
	switch c.Kind {
	case base.EventPut:
		n += records.Len(c.Record)
	case base.EventDeleteRange:
		n += keyenc.BoundLen(c.End)
	}
	previousBytes := 0
	if c.Previous != nil {
		if c.Previous.Exists() {
			previousBytes = records.Len(*c.Previous)
		}
		n += previousLengthBytes + previousBytes
	}
	op := b.b.SetDeferred(keyenc.ChangeKeyLen(c.Key), n)
	keyenc.AppendChangeKey(op.Key[:0], shard, c.Version, c.Key)
	value := append(op.Value[:0], byte(c.Kind))
	if c.Previous != nil {
		value[0] |= previousFlag
		value = binary.BigEndian.AppendUint32(value, uint32(previousBytes))
	}
	if previousBytes > 0 {
		value = records.Append(value, *c.Previous)
	}
	switch c.Kind {
	case base.EventPut:
		records.Append(value, c.Record)
	case base.EventDeleteRange:
		keyenc.AppendBound(value, c.End)
	}
	_ = op.Finish() // nothing can fail: the batch is not indexed
}

// TrimChanges removes the history of a shard up to and including the version to. Changes in the same batch must be newer.
func (b *Batch) TrimChanges(shard base.ShardID, to base.Version) {
	_ = b.b.DeleteRange(keyenc.AppendChangeBound(nil, shard, 0), keyenc.AppendChangeBound(nil, shard, to+1), nil)
	b.tombstones++
}

// ChangeRequest says which part of a history to read.
type ChangeRequest struct {
	Shard base.ShardID
	After base.Position // the exclusive start
	To    base.Version  // the last version to include
	Range base.Range
	// KeysOnly leaves values out.
	KeysOnly bool
	// Previous sets Change.Previous where it was recorded.
	Previous bool
	// PutKeys returns only the keys and versions of puts, as EventPut. That includes the entries of kind ChangePutKey.
	PutKeys  bool
	MaxItems int // 0 = no limit
	MaxBytes int // the page ends with the change that reaches this size; 0 = no limit
	// MaxSkipped ends the page once this many unwanted changes were skipped, at the end of the current version; 0 = no limit.
	MaxSkipped int
	// Primaries, if not nil, restricts Range to these primaries. Changes of other primaries are skipped without being decoded.
	Primaries *PrimarySet
}

// PrimarySet is a set of primaries. The zero value is empty.
type PrimarySet struct {
	encoded map[string]bool
}

// Add adds a primary.
func (s *PrimarySet) Add(primary string) {
	if s.encoded == nil {
		s.encoded = map[string]bool{}
	}
	s.encoded[string(keyenc.AppendBound(nil, base.Key{Primary: primary}))] = true
}

// Len returns the number of primaries.
func (s *PrimarySet) Len() int { return len(s.encoded) }

// excludes reports whether the primary of an encoded key is outside the set. It is false for a nil set or a malformed key.
func (s *PrimarySet) excludes(bound []byte) bool {
	if s == nil {
		return false
	}
	n := keyenc.EncodedPrimaryLen(bound)
	return n > 0 && !s.encoded[string(bound[:n])]
}

// Changes appends the requested changes to list, in order. reached is the position up to which the history was read. That is
// req.To, unless a limit ended the page earlier.
func (s *Store) Changes(list []Change, req ChangeRequest) (_ []Change, reached base.Position, err error) {
	reached = base.Position{Version: req.To}
	lower := keyenc.AppendChangeBound(nil, req.Shard, req.After.Version+1)
	if !req.After.Key.IsZero() {
		lower = append(keyenc.AppendChangeKey(nil, req.Shard, req.After.Version, req.After.Key), 0)
	}
	upper := keyenc.AppendChangeBound(nil, req.Shard, req.To+1)
	from, bytes, skipped, previous := len(list), 0, 0, base.Version(0)
	err = s.iterate(s.db, lower, upper, func(it *pebble.Iterator) error {
		for ok := it.First(); ok; ok = it.Next() {
			version, bound, err := keyenc.SplitChangeKey(it.Key())
			if err != nil {
				return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
			}
			if req.MaxSkipped > 0 && skipped >= req.MaxSkipped && version > previous {
				reached = base.Position{Version: version - 1}
				return errEnough
			}
			previous = version
			if req.Primaries.excludes(bound) {
				skipped++
				continue
			}
			key, err := keyenc.DecodeBound(bound)
			if err != nil {
				return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
			}
			value, err := it.ValueAndErr()
			if err != nil {
				return s.ioError("changes", err)
			}
			c := Change{Version: version, Key: key}
			if err := c.decode(value, req.KeysOnly || req.PutKeys || !req.Range.Contains(key), req.Previous); err != nil {
				return err
			}
			if req.PutKeys && c.IsPut() {
				c.Kind = base.EventPut
			}
			if !req.wants(&c) {
				skipped++
				continue
			}
			if n := len(list) - from; n > 0 && (n == req.MaxItems || req.MaxBytes > 0 && bytes >= req.MaxBytes) {
				if reached = list[len(list)-1].Position(); reached.Version < version {
					reached = base.Position{Version: version - 1}
				}
				return errEnough
			}
			list, bytes = append(list, c), bytes+c.Bytes()
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		err = nil
	}
	return list, reached, err
}

func (req *ChangeRequest) wants(c *Change) bool {
	if req.PutKeys {
		return c.IsPut() && req.Range.Contains(c.Key)
	}
	return c.Kind != ChangePutKey && c.Touches(req.Range)
}

// decode reads the value of an entry.
func (c *Change) decode(value []byte, keyOnly, withPrevious bool) (err error) {
	if len(value) == 0 {
		return fmt.Errorf("%w: a change without a kind", base.ErrCorrupt)
	}
	kind, rest := value[0], value[1:]
	if kind&previousFlag != 0 {
		if rest, err = c.cutPrevious(rest, keyOnly, withPrevious); err != nil {
			return err
		}
	}
	switch c.Kind = base.EventKind(kind &^ previousFlag); c.Kind {
	case base.EventPut:
		c.Record, err = decodeOwnRecord(rest, keyOnly)
		return err
	case base.EventDeleteRange:
		c.End, err = keyenc.DecodeBound(rest)
	case base.EventDelete, base.EventExpire, ChangePutKey:
		if len(rest) > 0 {
			err = errors.New("too long")
		}
	default:
		err = fmt.Errorf("kind %d", kind)
	}
	if err != nil {
		return fmt.Errorf("%w: a change: %w", base.ErrCorrupt, err)
	}
	return nil
}

// cutPrevious removes the previous record from the front of value and returns the rest. It sets c.Previous if wanted is true.
func (c *Change) cutPrevious(value []byte, keyOnly, wanted bool) (rest []byte, err error) {
	truncated := len(value) < previousLengthBytes || int(binary.BigEndian.Uint32(value)) > len(value)-previousLengthBytes
	if truncated {
		return nil, fmt.Errorf("%w: a change with a truncated previous record", base.ErrCorrupt)
	}
	end := previousLengthBytes + int(binary.BigEndian.Uint32(value))
	if wanted {
		c.Previous = &Record{}
		if end > previousLengthBytes {
			*c.Previous, err = decodeOwnRecord(value[previousLengthBytes:end], keyOnly)
		}
	}
	return value[end:], err
}

// decodeOwnRecord decodes a record and copies its value, so that the result does not alias buf.
func decodeOwnRecord(buf []byte, keyOnly bool) (Record, error) {
	record, err := records.Decode(buf)
	if err != nil || keyOnly {
		record.Value = nil
	} else {
		record.Value = records.Clone(record.Value)
	}
	return record, err
}

// Touches reports whether the change affects a key in r.
func (c *Change) Touches(r base.Range) bool {
	if c.Kind == base.EventDeleteRange {
		return r.Overlaps(base.Range{Start: c.Key, End: c.End})
	}
	return r.Contains(c.Key)
}

// FirstChange returns the version of the oldest change of a shard; 0 if there is none.
func (s *Store) FirstChange(shard base.ShardID) (base.Version, error) {
	return s.outermostChange(shard, math.MaxInt64, (*pebble.Iterator).First)
}

// LastChange returns the version of the newest change of a shard up to a version; 0 if there is none.
func (s *Store) LastChange(shard base.ShardID, to base.Version) (last base.Version, err error) {
	return s.outermostChange(shard, to, (*pebble.Iterator).Last)
}

func (s *Store) outermostChange(shard base.ShardID, to base.Version, seek func(*pebble.Iterator) bool) (version base.Version, err error) {
	lower, upper := keyenc.AppendChangeBound(nil, shard, 0), keyenc.AppendChangeBound(nil, shard, to+1)
	err = s.iterate(s.db, lower, upper, func(it *pebble.Iterator) (err error) {
		if seek(it) {
			if version, _, err = keyenc.DecodeChangeKey(it.Key()); err != nil {
				return fmt.Errorf("%w: %w", base.ErrCorrupt, err)
			}
		}
		return nil
	})
	return version, err
}

// HistoryBytes returns the approximate disk space of the shard's changes that are newer than the version after.
func (s *Store) HistoryBytes(shard base.ShardID, after base.Version) int64 {
	if s.enter() != nil {
		return 0
	}
	defer s.leave()
	bytes, err := s.db.EstimateDiskUsage(keyenc.AppendChangeBound(nil, shard, after+1), keyenc.AppendPrefix(nil, shard, keyenc.SpaceChange+1))
	if err != nil {
		return 0
	}
	return int64(bytes)
}
