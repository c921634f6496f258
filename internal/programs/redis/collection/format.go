package collection

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
)

// The stored bytes. Numbers are unsigned varints, unless they have a size and are big-endian.
//
//	header  Marker, format (1), kind (1), generation (8), length, last page number, node, and more for two kinds:
//	        for a sorted set another node; for a stream an empty node, last ID, largest deleted ID, entries ever added
//	page    format (1), node; or the bytes of one large element
//	node    level, number of entries, entries
//	entry   2*len(data) + 1 if large, data, page number if large, score (8) in a sorted set, child and count in a branch
//	ID      time (8), sequence (8)
//
// An element of a stream is its ID, and then the length and the bytes of each name and value. The empty node is reserved for
// consumer groups. Releases before cluster format 8 reject the kind of a stream.
const format = 1

const (
	// Marker starts the value of every header and the secondary of every page.
	Marker = "\xff\xd3\x1c\x8e\x5b\xa7\x02\xf4\x69\xbd\x37\xc0\x91\x4e\xe8\x7a"
	// Registry is the primary that lists, as secondaries with empty values, the primaries that may have pages.
	Registry = "_redisdb/server/collections"

	// maxLevel and maxCount are beyond any real tree. They bound recursion and sums on corrupt input.
	maxLevel = 64
	maxCount = math.MaxInt >> 1
)

// ErrCorrupt reports a header or page that is missing, malformed or in an unknown format.
var ErrCorrupt = errors.New("the collection cannot be read")

// Kind is the type of a collection.
type Kind uint8

// The kinds, with their stored values.
const (
	List Kind = iota + 1
	Set
	SortedSet
	Stream
)

// String returns the name that the Redis command TYPE uses.
func (k Kind) String() string {
	switch k {
	case List:
		return "list"
	case Set:
		return "set"
	case SortedSet:
		return "zset"
	case Stream:
		return "stream"
	}
	return "none"
}

// Generation distinguishes the collections that a primary holds over time. Choose it at random.
type Generation uint64

// Prefix returns the start of the secondaries of the generation's pages.
func (g Generation) Prefix() string {
	return string(binary.BigEndian.AppendUint64([]byte(Marker), uint64(g)))
}

// Lease returns the secondary that sorts first among the generation's pages. A writer that needs several
// transactions puts an expiring item there first, and writes the header on condition that it still exists.
func (g Generation) Lease() string { return g.page(0) }

func (g Generation) page(number uint64) string {
	name := append(make([]byte, 0, len(Marker)+16), Marker...)
	name = binary.BigEndian.AppendUint64(name, uint64(g))
	return string(binary.BigEndian.AppendUint64(name, number))
}

// IsPage reports whether a secondary is reserved for pages.
func IsPage(secondary string) bool { return strings.HasPrefix(secondary, Marker) }

// GenerationOf returns the generation of a page, or false if secondary is not the name of one.
func GenerationOf(secondary string) (Generation, bool) {
	if !IsPage(secondary) || len(secondary) != len(Marker)+16 {
		return 0, false
	}
	return Generation(binary.BigEndian.Uint64([]byte(secondary[len(Marker):]))), true
}

// IsHeader reports whether a value is reserved for headers.
func IsHeader(value []byte) bool {
	return len(value) >= len(Marker) && string(value[:len(Marker)]) == Marker
}

func (c *Collection) encodeHeader(g Generation) []byte {
	const fixedBytes = 64 + 2*idBytes
	b := make([]byte, 0, fixedBytes+c.elements.root.weight()+c.members.root.weight())
	b = append(b, Marker...)
	b = append(b, format, byte(c.kind))
	b = binary.BigEndian.AppendUint64(b, uint64(g))
	b = binary.AppendUvarint(b, uint64(c.length))
	b = binary.AppendUvarint(b, c.lastPage)
	b = appendNode(b, c.elements.root, c.kind)
	if c.kind == SortedSet || c.kind == Stream {
		b = appendNode(b, c.members.root, c.kind)
	}
	if c.kind == Stream {
		b = appendID(appendID(b, c.stream.LastID), c.stream.MaxDeletedID)
		b = binary.AppendUvarint(b, c.stream.Added)
	}
	return b
}

// Open returns the collection with this header, which it retains. The error wraps [ErrCorrupt].
func Open(header []byte, opts Options) (*Collection, error) {
	if !IsHeader(header) {
		return nil, fmt.Errorf("%w: the value is not a header", ErrCorrupt)
	}
	d := decoder{rest: header[len(Marker):]}
	if version := d.number(math.MaxUint8); version != format {
		return nil, fmt.Errorf("%w: it has format %d, and this release reads format %d", ErrCorrupt, version, format)
	}
	kind := Kind(d.number(uint64(Stream)))
	c := New(kind, Generation(d.fixed()), opts)
	c.length = int(d.number(maxCount))
	c.lastPage = d.number(math.MaxInt64)
	c.lastStored = c.lastPage
	d.lastPage = c.lastPage
	c.elements.root = d.node(kind)
	if kind == SortedSet || kind == Stream {
		c.members.root = d.node(kind)
	}
	if kind == Stream {
		c.stream = StreamState{LastID: d.id(), MaxDeletedID: d.id(), Added: d.number(math.MaxUint64)}
		c.created = true
		d.bad = d.bad || c.indexed()
	}
	counted := c.elements.root.count() == c.length && (!c.indexed() || c.members.root.count() == c.length)
	if !d.complete() || kind == 0 || !c.Exists() || !counted {
		return nil, fmt.Errorf("%w: the header is malformed", ErrCorrupt)
	}
	c.account(len(header) + (len(c.elements.root.entries)+len(c.members.root.entries))*entryMemory)
	return c, nil
}

func encodePage(n *node, kind Kind) []byte {
	b := make([]byte, 0, entryWeight+n.weight())
	return appendNode(append(b, format), n, kind)
}

func decodePage(b []byte, kind Kind, lastPage uint64) (n *node, ok bool) {
	d := decoder{rest: b, lastPage: lastPage}
	if d.number(format) != format {
		return nil, false
	}
	n = d.node(kind)
	return n, d.complete()
}

func appendNode(b []byte, n *node, kind Kind) []byte {
	b = binary.AppendUvarint(b, uint64(n.level))
	b = binary.AppendUvarint(b, uint64(len(n.entries)))
	for i := range n.entries {
		e := &n.entries[i]
		b = binary.AppendUvarint(b, 2*uint64(len(e.data))+min(e.large, 1))
		b = append(b, e.data...)
		if e.large != 0 {
			b = binary.AppendUvarint(b, e.large)
		}
		if kind == SortedSet {
			b = binary.BigEndian.AppendUint64(b, math.Float64bits(e.score))
		}
		if n.level > 0 {
			b = binary.AppendUvarint(b, e.child)
			b = binary.AppendUvarint(b, uint64(e.count))
		}
	}
	return b
}

// decoder reads untrusted bytes. A read that fails returns zero and sets bad.
type decoder struct {
	rest     []byte
	lastPage uint64
	bad      bool
}

func (d *decoder) complete() bool { return !d.bad && len(d.rest) == 0 }

func (d *decoder) number(limit uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > limit {
		d.bad = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) positive(limit uint64) uint64 {
	n := d.number(limit)
	d.bad = d.bad || n == 0
	return n
}

func (d *decoder) bytes(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.bad = true
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) fixed() uint64 {
	if b := d.bytes(8); b != nil {
		return binary.BigEndian.Uint64(b)
	}
	return 0
}

func (d *decoder) node(kind Kind) *node {
	n := &node{level: int(d.number(maxLevel))}
	size := d.number(DefaultPageBytes)
	d.bad = d.bad || n.level > 0 && size == 0
	n.entries = make([]entry, size, size+1) // with room for one insertion
	total := 0
	for i := range n.entries {
		e := &n.entries[i]
		tag := d.number(math.MaxUint32)
		e.data = d.bytes(tag / 2)
		if tag%2 == 1 {
			e.large = d.positive(d.lastPage)
		}
		if kind == SortedSet {
			e.score = math.Float64frombits(d.fixed())
			d.bad = d.bad || math.IsNaN(e.score)
		}
		if n.level > 0 {
			e.child = d.positive(d.lastPage)
			e.count = int(d.positive(uint64(maxCount - total)))
			total += e.count
		}
	}
	return n
}
