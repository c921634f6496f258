package changes

import (
	"fmt"
	"math"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

// queryKind says what a query asks for. The numbers are part of the format.
type queryKind uint8

const (
	// askBegin makes the shards record the changes in rng, and returns the newest version.
	askBegin queryKind = 1 + iota
	// askProgress asks up to which version the histories are complete, and whether they may have new changes.
	askProgress
	// askKeys asks for the changed keys of all ranges, even of ranges for which the history lacks some changes.
	askKeys
	// askChanges asks for the changes in rng.
	askChanges
	// askItems asks for the existing items in rng that follow after.Key, as of the version to.
	askItems
	// askMark makes the shard record the puts in rng, and returns the version for a base.WriteMark. It needs cluster format 7, as does
	// askPuts.
	askMark
	// askPuts asks for the keys in rng that were put since the position after, and up to which version the history is complete.
	askPuts
	// askPutsOf is askPuts for a list of primaries instead of rng. It can be sent to another node from cluster format 8 on.
	askPutsOf

	lastQuery = askPutsOf
)

// query is a request about shards that belong to one raft group, or did so a moment ago.
type query struct {
	kind     queryKind
	shards   []base.ShardID
	rng      base.Range
	after    base.Position
	to       base.Version  // the highest version wanted; 0 means as far as the histories are complete
	wait     time.Duration // how long to wait for a change, at most
	keysOnly bool
	previous bool // the changes need their previous records, which needs cluster format 9
	current  bool // askPuts needs a read barrier; not encoded, because a query from another node always gets one

	primaries []string // for askPutsOf
}

// answer is the response to a query, from the replicas of one node.
type answer struct {
	clock   base.Version  // no change or item has a higher version; for askPuts, the version up to which the history is complete
	reached base.Position // changes is complete up to here (askItems: up to this key); for askBegin, the version from which all is recorded
	more    bool          // askItems, askPuts: another page follows; askProgress, askKeys: there may be changes that are not listed
	changes []storage.Change
}

const (
	queryVersion  = 1
	answerVersion = 1

	maxBoundBytes = base.MaxPrimaryBytes + base.MaxSecondaryBytes
	// maxAnswerChanges bounds a decoded answer. It allows a full page from every shard.
	maxAnswerChanges = base.MaxShards * pageItems
	// maxQueryPrimaries keeps a query within 4 MiB.
	maxQueryPrimaries = 4000
)

// The flags of a query.
const (
	flagKeysOnly = 1 << iota
	flagPrevious
)

// kindWithPrevious is set in the kind of a change whose previous record exists.
const kindWithPrevious = 0x40

// append appends the binary form:
//
//	version, kind, flags u8 | count, shards uvarint | start, end key | after: version u64, key | to, wait u64
//	| of askPutsOf: count, primaries
func (q *query) append(buf []byte) []byte {
	buf = append(buf, queryVersion, byte(q.kind), flagKeysOnly*byteOf(q.keysOnly)|flagPrevious*byteOf(q.previous))
	buf = wire.AppendList(buf, q.shards, func(buf []byte, id base.ShardID) []byte { return wire.AppendUvarint(buf, uint64(id)) })
	buf = appendKey(appendKey(buf, q.rng.Start), q.rng.End)
	buf = appendPosition(buf, q.after)
	buf = wire.AppendUint64(wire.AppendUint64(buf, uint64(q.to)), uint64(q.wait))
	if q.kind == askPutsOf {
		buf = wire.AppendList(buf, q.primaries, wire.AppendString)
	}
	return buf
}

func decodeQuery(buf []byte) (*query, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); r.Err() == nil && v != queryVersion {
		r.Fail("version %d, expected %d", v, queryVersion)
	}
	q := &query{kind: queryKind(r.Byte())}
	flags := r.Byte()
	if flags > flagKeysOnly|flagPrevious {
		r.Fail("flags %d", flags)
	}
	q.keysOnly, q.previous = flags&flagKeysOnly != 0, flags&flagPrevious != 0
	q.shards = wire.ReadList(r, base.MaxShards, 1, func(r *wire.Reader) base.ShardID { return base.ShardID(r.Number(base.MaxShards - 1)) })
	q.rng = base.Range{Start: readKey(r), End: readKey(r)}
	q.after, q.to = readPosition(r), base.Version(r.Uint64())
	q.wait = time.Duration(min(r.Uint64(), math.MaxInt64))
	if q.kind == askPutsOf {
		q.primaries = wire.ReadList(r, maxQueryPrimaries, 1, func(r *wire.Reader) string { return r.String(base.MaxPrimaryBytes) })
	}
	if q.kind == 0 || q.kind > lastQuery || len(q.shards) == 0 {
		r.Fail("kind %d for %d shards", q.kind, len(q.shards))
	}
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: watch request: %w", base.ErrInvalid, err)
	}
	return q, nil
}

// append appends the binary form:
//
//	version, more u8 | clock u64 | reached: version u64, key | count, changes:
//	kind u8 | version u64 | key | with kindWithPrevious: version u64, record | of a put: record | of a deleted range: end key
//
// A record is expiry u64 | has value u8 | value.
func (a *answer) append(buf []byte) []byte {
	buf = wire.AppendUint64(append(buf, answerVersion, byteOf(a.more)), uint64(a.clock))
	return wire.AppendList(appendPosition(buf, a.reached), a.changes, func(buf []byte, c storage.Change) []byte {
		hasPrevious := c.Previous != nil && c.Previous.Exists()
		buf = append(buf, byte(c.Kind)|kindWithPrevious*byteOf(hasPrevious))
		buf = appendKey(wire.AppendUint64(buf, uint64(c.Version)), c.Key)
		if hasPrevious {
			buf = appendRecord(wire.AppendUint64(buf, uint64(c.Previous.Version)), c.Previous)
		}
		switch c.Kind {
		case base.EventPut:
			buf = appendRecord(buf, &c.Record)
		case base.EventDeleteRange:
			buf = appendKey(buf, c.End)
		}
		return buf
	})
}

func decodeAnswer(buf []byte) (*answer, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); r.Err() == nil && v != answerVersion {
		r.Fail("version %d, expected %d", v, answerVersion)
	}
	a := &answer{more: readBool(r), clock: base.Version(r.Uint64()), reached: readPosition(r)}
	a.changes = wire.ReadList(r, maxAnswerChanges, 11, func(r *wire.Reader) storage.Change {
		kind := r.Byte()
		c := storage.Change{Kind: base.EventKind(kind &^ kindWithPrevious), Version: base.Version(r.Uint64()), Key: readKey(r)}
		if kind&kindWithPrevious != 0 {
			if c.Previous = new(readRecord(r, base.Version(r.Uint64()))); !c.Previous.Exists() {
				r.Fail("a previous record without a version")
			}
		}
		switch c.Kind {
		case base.EventPut:
			c.Record = readRecord(r, c.Version)
		case base.EventDelete, base.EventExpire:
		case base.EventDeleteRange:
			c.End = readKey(r)
		default:
			r.Fail("a change of kind %d", c.Kind)
		}
		return c
	})
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: changes from another node: %w", base.ErrUnavailable, err)
	}
	return a, nil
}

func appendRecord(buf []byte, record *storage.Record) []byte {
	buf = append(wire.AppendUint64(buf, record.ExpiresAt), byteOf(record.Value != nil))
	if record.Value != nil {
		buf = wire.AppendBytes(buf, record.Value)
	}
	return buf
}

func readRecord(r *wire.Reader, version base.Version) storage.Record {
	record := storage.Record{Version: version, ExpiresAt: r.Uint64()}
	if readBool(r) {
		record.Value = append([]byte{}, r.Bytes(base.HardMaxValueBytes)...)
	}
	return record
}

func appendPosition(buf []byte, p base.Position) []byte {
	return appendKey(wire.AppendUint64(buf, uint64(p.Version)), p.Key)
}

func readPosition(r *wire.Reader) base.Position {
	return base.Position{Version: base.Version(r.Uint64()), Key: readKey(r)}
}

func appendKey(buf []byte, key base.Key) []byte {
	return wire.AppendString(wire.AppendString(buf, key.Primary), key.Secondary)
}

func readKey(r *wire.Reader) base.Key {
	return base.Key{Primary: r.String(maxBoundBytes), Secondary: r.String(maxBoundBytes)}
}

func byteOf(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func readBool(r *wire.Reader) bool {
	b := r.Byte()
	if b > 1 {
		r.Fail("flag %d", b)
	}
	return b == 1
}
