package transport

import (
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
)

// responseVersion is the first byte of every encoded response: the version of its format.
const responseVersion = 1

// DeleteWatermark is an upper bound on the versions of all deletions in a shard. It is read before the items that come with it.
// So a key that was absent in that read has stayed absent, unless the shard has since deleted a key with a higher version.
type DeleteWatermark struct {
	Shard   base.ShardID
	Version base.Version
}

// Page is the response to Get, and each piece of the streamed response to Scan.
type Page struct {
	Watermarks []DeleteWatermark
	Items      []base.Item
}

// Append appends version u8 | count, watermarks | count, items:
//
//	watermark: shard uvarint | version u64
//	item: key | version u64 | expires u64 (microseconds, 0 = never) | value
func (p *Page) Append(buf []byte) []byte {
	buf = wire.AppendUvarint(append(buf, responseVersion), uint64(len(p.Watermarks)))
	for _, m := range p.Watermarks {
		buf = wire.AppendUint64(wire.AppendUvarint(buf, uint64(m.Shard)), uint64(m.Version))
	}
	return appendItems(buf, p.Items)
}

func appendItems(buf []byte, items []base.Item) []byte {
	buf = wire.AppendUvarint(buf, uint64(len(items)))
	for i := range items {
		it := &items[i]
		buf = wire.AppendUint64(appendKey(buf, it.Key), uint64(it.Version))
		expires := uint64(0)
		if !it.ExpiresAt.IsZero() {
			expires = uint64(base.VersionAt(it.ExpiresAt))
		}
		buf = wire.AppendBytes(wire.AppendUint64(buf, expires), it.Value)
	}
	return buf
}

// DecodePage is the inverse of Append. It copies the values, so that a caller who retains one value does not retain the
// whole buffer.
func DecodePage(buf []byte) (*Page, error) {
	r, err := openResponse(buf)
	if err != nil {
		return nil, err
	}
	p := &Page{}
	for range r.Count(base.MaxShards+1, 9) {
		p.Watermarks = append(p.Watermarks, DeleteWatermark{Shard: readShard(r), Version: base.Version(r.Uint64())})
	}
	p.Items = readItems(r)
	return p, closeResponse(r, "page")
}

func readItems(r *wire.Reader) (items []base.Item) {
	n := r.Count(maxKeys, 19)
	if n > 0 {
		items = make([]base.Item, 0, n)
	}
	for range n {
		it := base.Item{Key: readKey(r), Version: base.Version(r.Uint64())}
		switch expires := r.Uint64(); {
		case expires > math.MaxInt64:
			r.Fail("expiry %d", expires)
		case expires != 0:
			it.ExpiresAt = base.Version(expires).Time()
		}
		value := r.Bytes(base.HardMaxValueBytes)
		if it.Version != 0 {
			it.Value = append(make([]byte, 0, len(value)), value...)
		}
		items = append(items, it)
	}
	return items
}

// Answer is the response to CheckReads and WriteOutcome: a yes or no, with a version whose meaning depends on the request.
type Answer struct {
	OK      bool
	Version base.Version
}

// Append appends version u8 | ok u8 | version u64.
func (v Answer) Append(buf []byte) []byte {
	return wire.AppendUint64(appendBool(append(buf, responseVersion), v.OK), uint64(v.Version))
}

// DecodeAnswer is the inverse of Append.
func DecodeAnswer(buf []byte) (v Answer, err error) {
	r, err := openResponse(buf)
	if err != nil {
		return v, err
	}
	v.OK, v.Version = readBool(r), base.Version(r.Uint64())
	return v, closeResponse(r, "answer")
}

// Member is a replica of a Raft group, with the node that hosts it.
type Member struct {
	Replica uint64
	Node    string
}

// ReplicaStatus is a node's view of one of its replicas.
type ReplicaStatus struct {
	Group      base.GroupID
	Replica    uint64
	Leader     uint64 // replica ID of the leader; 0 if no leader is known
	LeaderNode string
	Term       uint64
	Applied    uint64 // index of the newest entry that was applied
	Clock      base.Version
	// Only the leader fills in the following fields. Removed lists the replica IDs that have left the group, which are never
	// reused.
	Voters, Learners []Member
	Removed          []uint64
	ConfigChange     uint64
}

const (
	maxMembers      = 64
	maxReplicasEver = 1 << 16              // per group; each move adds one, because the membership keeps removed replicas
	maxStates       = 2*base.MaxShards + 1 // replicas per node; during a regrouping, the old and the new groups both exist
)

// AppendStatus appends version u8 | count | replicas:
//
//	group uvarint | replica, leader u64 | leader node string | term, applied,
//	clock, config change u64 | count, voters | count, learners | count, removed u64
//	member: replica u64 | node string
func AppendStatus(buf []byte, states []ReplicaStatus) []byte {
	buf = wire.AppendUvarint(append(buf, responseVersion), uint64(len(states)))
	for i := range states {
		s := &states[i]
		buf = wire.AppendUvarint(buf, uint64(s.Group))
		buf = wire.AppendUint64(wire.AppendUint64(buf, s.Replica), s.Leader)
		buf = wire.AppendString(buf, s.LeaderNode)
		for _, n := range []uint64{s.Term, s.Applied, uint64(s.Clock), s.ConfigChange} {
			buf = wire.AppendUint64(buf, n)
		}
		buf = wire.AppendList(wire.AppendList(buf, s.Voters, appendMember), s.Learners, appendMember)
		buf = wire.AppendList(buf, s.Removed, wire.AppendUint64)
	}
	return buf
}

func appendMember(buf []byte, m Member) []byte {
	return wire.AppendString(wire.AppendUint64(buf, m.Replica), m.Node)
}

func readMember(r *wire.Reader) Member {
	return Member{Replica: r.Uint64(), Node: r.String(maxNodeBytes)}
}

// DecodeStatus is the inverse of AppendStatus.
func DecodeStatus(buf []byte) ([]ReplicaStatus, error) {
	r, err := openResponse(buf)
	if err != nil {
		return nil, err
	}
	var states []ReplicaStatus
	for range r.Count(maxStates, 53) {
		s := ReplicaStatus{Group: readGroup(r), Replica: r.Uint64(), Leader: r.Uint64(), LeaderNode: r.String(maxNodeBytes)}
		s.Term, s.Applied, s.Clock, s.ConfigChange = r.Uint64(), r.Uint64(), base.Version(r.Uint64()), r.Uint64()
		s.Voters, s.Learners = wire.ReadList(r, maxMembers, 9, readMember), wire.ReadList(r, maxMembers, 9, readMember)
		s.Removed = wire.ReadList(r, maxReplicasEver, 8, (*wire.Reader).Uint64)
		states = append(states, s)
	}
	return states, closeResponse(r, "status")
}

// openResponse checks the version of a response, and returns a reader for its body.
func openResponse(buf []byte) (*wire.Reader, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); r.Err() == nil && v != responseVersion {
		return nil, fmt.Errorf("%w: response of version %d, expected %d", base.ErrUnavailable, v, responseVersion)
	}
	return r, nil
}

// closeResponse returns an error if the response was malformed or has trailing bytes. what names the response in the error.
func closeResponse(r *wire.Reader, what string) error {
	if err := r.Close(); err != nil {
		return fmt.Errorf("%w: %s from another node: %w", base.ErrUnavailable, what, err)
	}
	return nil
}

func appendBool(buf []byte, b bool) []byte {
	if b {
		return append(buf, 1)
	}
	return append(buf, 0)
}

func readBool(r *wire.Reader) bool {
	b := r.Byte()
	if b > 1 {
		r.Fail("flag %d", b)
	}
	return b == 1
}

// GroupState is a replica's progress through regrouping: a group takes its shards with one log entry, and gives them up
// with another, which seals the group.
type GroupState struct {
	Group   base.GroupID
	Replica uint64
	Serving bool         // the group has taken its shards and serves them
	Sealed  uint64       // the regrouping for which the group was sealed; 0 if it is not sealed
	Clock   base.Version // newest version that the group has assigned
}

// AppendGroupStates appends version u8 | count, states:
//
//	group uvarint | replica u64 | serving u8 | sealed, clock u64
func AppendGroupStates(buf []byte, states []GroupState) []byte {
	buf = wire.AppendUvarint(append(buf, responseVersion), uint64(len(states)))
	for _, s := range states {
		buf = wire.AppendUint64(wire.AppendUvarint(buf, uint64(s.Group)), s.Replica)
		buf = wire.AppendUint64(wire.AppendUint64(appendBool(buf, s.Serving), s.Sealed), uint64(s.Clock))
	}
	return buf
}

// DecodeGroupStates is the inverse of AppendGroupStates.
func DecodeGroupStates(buf []byte) ([]GroupState, error) {
	r, err := openResponse(buf)
	if err != nil {
		return nil, err
	}
	var states []GroupState
	for range r.Count(maxStates, 26) {
		states = append(states, GroupState{
			Group: readGroup(r), Replica: r.Uint64(), Serving: readBool(r), Sealed: r.Uint64(), Clock: base.Version(r.Uint64()),
		})
	}
	return states, closeResponse(r, "states of groups")
}

// The pages of a scan start small, so that a short scan returns quickly, and then grow.
const (
	firstPieceItems = 128
	pieceGrowth     = 4
	maxPieceItems   = 1000
	maxPieceBytes   = 256 << 10
)

// itemOverhead bounds what an encoded item needs beyond its key and value: the version, the expiry and three lengths.
const itemOverhead = 8 + 8 + 2 + 2 + 4

// PageWriter sends the items of a scan as pages.
type PageWriter struct {
	page  Page
	bytes int
	limit int // maximum number of items in the next page
	buf   []byte
	send  func([]byte) error
}

// NewPageWriter returns a PageWriter whose first page carries the watermarks. send must not retain its argument.
func NewPageWriter(watermarks []DeleteWatermark, send func(piece []byte) error) *PageWriter {
	return &PageWriter{page: Page{Watermarks: watermarks}, limit: firstPieceItems, send: send}
}

// Add adds an item to the current page, and sends the page if it is full.
func (p *PageWriter) Add(it base.Item) error {
	p.page.Items = append(p.page.Items, it)
	p.bytes += it.Key.Bytes() + len(it.Value)
	if len(p.page.Items) < p.limit && p.bytes < maxPieceBytes {
		return nil
	}
	p.limit = min(p.limit*pieceGrowth, maxPieceItems)
	return p.Flush()
}

// Flush sends the last page, which may be empty. It must be called at the end of each scan.
func (p *PageWriter) Flush() error {
	size := p.bytes + itemOverhead*(len(p.page.Items)+len(p.page.Watermarks)+1)
	p.buf = p.page.Append(slices.Grow(poison.Reset(p.buf), size))
	p.page.Watermarks, p.page.Items, p.bytes = nil, p.page.Items[:0], 0
	return p.send(p.buf)
}

// Watermarks collects the delete watermarks of the remote shards that a transaction has read. For each shard it keeps the
// watermark from before the transaction's first read. The zero value is ready for use.
type Watermarks struct {
	mu    sync.Mutex // protects first; pages of several nodes arrive at once
	first map[base.ShardID]base.Version
}

// Note records a watermark, unless its shard already has one. It does nothing if m is nil.
func (m *Watermarks) Note(watermark DeleteWatermark) {
	if m == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.first == nil {
		m.first = make(map[base.ShardID]base.Version)
	}
	if _, known := m.first[watermark.Shard]; !known {
		m.first[watermark.Shard] = watermark.Version
	}
}

// First returns the watermark that was recorded for a shard. found is false if the shard was not read.
func (m *Watermarks) First(shard base.ShardID) (watermark base.Version, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	watermark, found = m.first[shard]
	return watermark, found
}

// Any reports whether any shard was read.
func (m *Watermarks) Any() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.first) > 0
}
