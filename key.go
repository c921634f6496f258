package cache

import "github.com/distributedcache/cache/internal/base"

// Limits of a key, in bytes. A primary has at least one byte, a secondary may
// be empty.
const (
	MaxPrimaryBytes   = base.MaxPrimaryBytes
	MaxSecondaryBytes = base.MaxSecondaryBytes
)

// Key names one value: Key{Primary, Secondary}. Primary places it: all keys of
// one primary live on one shard and are ordered by Secondary inside it. Both
// may hold any bytes; Primary has 1 to 1024 of them, Secondary 0 to 3072. Keys
// are compared bytewise, first by Primary, then by Secondary. Key is
// comparable and may serve as a map key.
//
// String returns "primary:secondary", escaped; [ParseKey] reads it. Compare returns -1, 0 or +1,
// and Bytes the length of both levels together. The zero key, for which IsZero is true, names
// nothing. Validate returns [ErrInvalid] or [ErrTooLarge] if the key can name no value.
//
//	type Key struct {
//		Primary   string
//		Secondary string
//	}
//
//	func (k Key) Bytes() int
//	func (k Key) Compare(other Key) int
//	func (k Key) IsZero() bool
//	func (k Key) MarshalText() ([]byte, error)
//	func (k Key) String() string
//	func (k *Key) UnmarshalText(text []byte) (err error)
//	func (k Key) Validate() error
type Key = base.Key

// K is shorthand for Key{Primary: primary, Secondary: secondary}.
func K(primary, secondary string) Key { return base.K(primary, secondary) }

// ParseKey is the inverse of Key.String: ParseKey(k.String()) == k for every
// key, whatever bytes it has. The first unescaped colon ends the primary. A
// string without a colon or with a broken escape gives [ErrInvalid].
func ParseKey(s string) (Key, error) { return base.ParseKey(s) }

// Version is the commit timestamp of a write in microseconds since the Unix
// epoch. Versions of one key rise strictly and never repeat, not even after
// a delete or an expiry. After a restore they are higher than those in the
// backup, and than those that were lost unless a clock was ahead. 0 stands for
// an absent key. A Version fits the integers of a JSON number. Its method Time
// returns the commit time in UTC, the zero Time for version 0.
//
//	type Version uint64
//
//	func (v Version) Time() time.Time
type Version = base.Version

// AnyVersion stands in [VersionError].Want for "any, but present": what
// [IfPresent] asks for.
const AnyVersion = base.AnyVersion

// PendingVersion is the version of an item that a transaction itself has put
// and that gets its real version when the transaction is applied. All its writes have
// this one, so [IfVersion] does not tell one of them from a later one.
const PendingVersion = base.PendingVersion

// Item is one key with its value:
//
//	type Item struct {
//		Key       Key
//		Value     []byte    // belongs to the caller
//		Version   Version   // 0 if the key has no value
//		ExpiresAt time.Time // zero if the item does not expire
//	}
//
//	func (i Item) Cursor() string
//	func (i Item) Exists() bool
//
// Exists reports whether the item was found; [Cache.MultiGet] returns items
// that do not exist for missing keys. Cursor returns an opaque, URL-safe
// string from which [From] resumes a scan right after this item, in either
// direction. The cursor is not encrypted: the key can be read from it.
type Item = base.Item

// Range is the half-open interval [Start, End) of keys. The zero Start is
// before every key, the zero End after every key. Make one with [All],
// [Primary] or [PrimaryPrefix] and narrow it:
//
//	Primary("account/4711").Prefix("tx/")            // secondaries that start with "tx/"
//	Primary("account/4711").Between("2024", "2025")  // secondaries in ["2024", "2025")
//
// Prefix and Between narrow ranges made by Primary; an empty second argument
// of Between means the end of the primary. Further methods are
// Contains(Key) bool, Empty() bool, SinglePrimary() (string, bool) and
// Validate() error.
//
//	type Range struct {
//		Start, End Key
//	}
//
//	func (r Range) After(key Key, reverse bool) Range
//	func (r Range) Between(from, to string) Range
//	func (r Range) Contains(key Key) bool
//	func (r Range) Covers(other Range) bool
//	func (r Range) Empty() bool
//	func (r Range) Overlaps(other Range) bool
//	func (r Range) Prefix(secondary string) Range
//	func (r Range) SinglePrimary() (string, bool)
//	func (r Range) String() string
//	func (r Range) Through(key Key, reverse bool) Range
//	func (r Range) Validate() error
type Range = base.Range

// All returns the range of every key.
func All() Range { return base.All() }

// Primary returns the range of all keys whose primary is p. A scan of it
// touches one shard.
func Primary(p string) Range { return base.Primary(p) }

// PrimaryPrefix returns the range of all keys whose primary starts with p. A
// scan of it touches every shard.
func PrimaryPrefix(p string) Range { return base.PrimaryPrefix(p) }

// OneKey returns the range of a single key.
func OneKey(key Key) Range { return base.OneKey(key) }

// RequestID names one request of a caller. A write that carries one, see
// [WithRequestID], is applied at most once, however often it is repeated. The
// zero id means none. String returns 32 hexadecimal digits, which
// [ParseRequestID] reads and which is also the text form of the id in JSON.
//
//	type RequestID [16]byte
//
//	func (id RequestID) IsZero() bool
//	func (id RequestID) MarshalText() ([]byte, error)
//	func (id RequestID) String() string
//	func (id *RequestID) UnmarshalText(text []byte) (err error)
type RequestID = base.RequestID

// NewRequestID returns a random id.
func NewRequestID() RequestID { return base.NewRequestID() }

// ParseRequestID is the inverse of RequestID.String. Anything else than 32
// hexadecimal digits gives [ErrInvalid].
func ParseRequestID(s string) (RequestID, error) { return base.ParseRequestID(s) }
