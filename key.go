package cache

import "github.com/distributedcache/cache/internal/base"

// Maximum key sizes, in bytes. A primary must not be empty; a secondary may be.
const (
	MaxPrimaryBytes   = base.MaxPrimaryBytes   // 1024
	MaxSecondaryBytes = base.MaxSecondaryBytes // 3072
)

// Key identifies a value. Primary determines the shard, so all keys with the same
// primary are stored together, ordered by Secondary. Both may contain arbitrary
// bytes: 1 to 1024 for Primary and 0 to 3072 for Secondary. Keys sort bytewise by
// Primary and then by Secondary. Key is comparable and can be used as a map key.
//
// String returns the escaped form "primary:secondary", which [ParseKey] parses.
// Compare returns -1, 0 or +1. Bytes returns the combined length of both parts.
// Validate returns [ErrInvalid] or [ErrTooLarge] for an invalid key. The zero Key,
// reported by IsZero, is not a valid key.
//
//	type Key struct {
//		Primary   string
//		Secondary string
//	}
//
//	// Bytes returns the combined length of the primary and the secondary.
//	func (k Key) Bytes() int
//
//	// Compare returns -1, 0 or +1 as k is ordered before, at or after other.
//	func (k Key) Compare(other Key) int
//
//	// IsZero reports whether k is the zero key, which names nothing.
//	func (k Key) IsZero() bool
//
//	// MarshalText encodes the key as String does, so that a key in JSON or in a
//	// log is one string whatever bytes it has. The zero key is the empty text.
//	func (k Key) MarshalText() ([]byte, error)
//
//	// String returns k as "primary:secondary". Bytes that would make that
//	// ambiguous or unprintable are percent-encoded, so ParseKey(k.String()) == k
//	// for every key, and the result is safe in a log line or a terminal.
//	func (k Key) String() string
//
//	// UnmarshalText decodes what MarshalText encoded.
//	func (k *Key) UnmarshalText(text []byte) (err error)
//
//	// Validate returns an error that wraps ErrInvalid or ErrTooLarge if k is not
//	// a valid key.
//	func (k Key) Validate() error
type Key = base.Key

// K is shorthand for Key{Primary: primary, Secondary: secondary}.
func K(primary, secondary string) Key { return base.K(primary, secondary) }

// ParseKey parses the output of Key.String. Any key round-trips, whatever bytes it
// contains. The first unescaped colon separates the primary from the secondary.
// ParseKey returns [ErrInvalid] if there is no colon or an escape sequence is
// malformed.
func ParseKey(s string) (Key, error) { return base.ParseKey(s) }

// Tuple encodes parts as a string for use in a [Key]. Tuples sort part by part:
// strings bytewise, integers by value and times chronologically. One tuple is a
// prefix of another only if its parts are, so Range.Prefix(Tuple("order", 1))
// includes ("order", 1, "line") but not ("order", 10).
//
// A part is a string, a byte slice, a byte array such as a UUID, an integer of any size,
// a bool or a [time.Time], or has a type that is defined from one of them. Tuple panics
// for any other type. Equal values have the same encoding, whatever their integer type
// or time zone. Bytes are encoded as a string, and a bool as the integer 0 or 1. The
// encoding never changes.
func Tuple(parts ...any) string { return base.Tuple(parts...) }

// ParseTuple returns the parts of a [Tuple] as string, int64 and [time.Time] in UTC.
// An integer too large for int64 is a uint64. It returns [ErrInvalid] if s is not a
// tuple.
func ParseTuple(s string) ([]any, error) { return base.ParseTuple(s) }

// Version is the commit timestamp of a write, in microseconds since the Unix epoch.
// Version 0 means that the key does not exist. A Version can be represented exactly
// as a JSON number. The Time method returns the commit time in UTC, or the zero
// Time for version 0.
//
// The versions of a key are strictly increasing and are never reused, even after it
// is deleted or expires. After a restore, new versions are higher than those in the
// backup. They are also higher than those of lost writes, unless a clock was
// running ahead.
//
//	type Version uint64
//
//	// Time returns the commit time that v stands for, in UTC; the zero Time for
//	// version 0.
//	func (v Version) Time() time.Time
type Version = base.Version

// AnyVersion matches any version of an existing key. It appears in
// [VersionError].Want when an [IfPresent] condition fails.
const AnyVersion = base.AnyVersion // ^Version(0)

// PendingVersion is the placeholder version of an item written by a transaction
// that has not committed yet. All writes in the transaction share it, so
// [IfVersion] cannot distinguish between them.
const PendingVersion = base.PendingVersion // Version(1 << 53 - 1)

// Item is a key with its value, version and expiry time.
//
// Exists reports whether the key was found; [Cache.MultiGet] returns items for
// missing keys too. Cursor returns an opaque, URL-safe string that [From] uses to
// resume a scan after this item, in either direction. Cursors are not encrypted and
// reveal the key.
//
//	type Item struct {
//		Key       Key
//		Value     []byte    // owned by the caller
//		Version   Version   // 0 if the key does not exist
//		ExpiresAt time.Time // zero if the item does not expire
//	}
//
//	// Cursor returns an opaque, URL-safe string from which a RangeScan resumes
//	// right after this item, in either direction.
//	func (i Item) Cursor() string
//
//	// Exists reports whether the item was found; MultiGet returns items that do
//	// not exist for missing keys.
//	func (i Item) Exists() bool
type Item = base.Item

// Range is the half-open key interval [Start, End). A zero Start or End leaves that
// side unbounded. Create a range with [All], [Primary], [PrimaryPrefix] or
// [OneKey].
//
// Prefix and Between narrow a range returned by Primary. An empty upper bound in
// Between means the end of the primary.
//
//	Primary("account/4711").Prefix("tx/")            // secondaries that start with "tx/"
//	Primary("account/4711").Between("2024", "2025")  // secondaries in ["2024", "2025")
//
// The type and its methods are:
//
//	type Range struct {
//		Start, End Key
//	}
//
//	// After returns the part of r that comes after key, in the direction of the
//	// scan. The zero key leaves r as it is.
//	func (r Range) After(key Key, reverse bool) Range
//
//	// Between narrows a range made by Primary, which may already be narrowed, to secondaries in
//	// [from, to). An empty to means the end of the primary. On any other range, it returns a range
//	// that scans reject with ErrInvalid.
//	func (r Range) Between(from, to string) Range
//
//	// Contains reports whether key lies in r.
//	func (r Range) Contains(key Key) bool
//
//	// Covers reports whether all keys of other lie in r.
//	func (r Range) Covers(other Range) bool
//
//	// Empty reports whether no key can lie in r.
//	func (r Range) Empty() bool
//
//	// Overlaps reports whether some key may lie in both ranges.
//	func (r Range) Overlaps(other Range) bool
//
//	// Prefix narrows a range made by Primary to the keys whose secondary starts
//	// with the given string. On any other range, it returns a range that scans reject with ErrInvalid.
//	func (r Range) Prefix(secondary string) Range
//
//	// SinglePrimary returns the only primary that keys of r can have, if there is
//	// just one.
//	func (r Range) SinglePrimary() (string, bool)
//
//	// String returns the range as "[start, end)". It omits the secondaries of index entries, which contain fields of values.
//	func (r Range) String() string
//
//	// Through returns the part of r up to and including key, in the direction of
//	// the scan. With the zero key that part is empty.
//	func (r Range) Through(key Key, reverse bool) Range
//
//	// Validate returns an error that wraps ErrInvalid if r cannot be scanned. An
//	// empty range is valid: it has no items.
//	func (r Range) Validate() error
type Range = base.Range

// All returns the range of all keys. Like any range, it leaves out the records that
// servers share, such as Redis cursors, and the keys under [TablePrefix]. Only a range
// within their prefix includes them.
func All() Range { return base.All() }

// Primary returns the range of all keys with primary p. Scanning it reads one
// shard.
func Primary(p string) Range { return base.Primary(p) }

// PrimaryPrefix returns the range of all keys whose primary starts with p. Scanning
// it reads every shard.
func PrimaryPrefix(p string) Range { return base.PrimaryPrefix(p) }

// OneKey returns the range that contains only key.
func OneKey(key Key) Range { return base.OneKey(key) }

// RequestID is an idempotency key for a write; see [WithRequestID]. The zero value
// means no ID. Its text and JSON form is 32 hexadecimal digits, which
// [ParseRequestID] parses.
//
//	type RequestID [16]byte
//
//	// Derive returns the ID for one step of a request that makes several writes. The same id and step
//	// always give the same result, in any process and release, so a retry of the request retries each step.
//	// The zero ID derives the zero ID: unrelated requests that lack an ID must not come to share one.
//	func (id RequestID) Derive(step string) RequestID
//
//	// For returns an ID that is stored on the shard of a primary, so that an Update of that primary commits in one log entry.
//	// Like Derive, it always gives the same result and keeps the zero ID. Every retry must pass the same primary. The result
//	// keeps 64 random bits, and Derive undoes its effect, so call For last.
//	//
//	// Two requests for the same primary collide if those bits are equal while both IDs are retained. The second then gets the result of the
//	// first, and is not applied. With a million retained IDs of one primary, the chance is 1 in 18 trillion for each request.
//	func (id RequestID) For(primary string) RequestID
//
//	// IsZero reports whether id is the zero id, which names no request.
//	func (id RequestID) IsZero() bool
//
//	// MarshalText encodes the id as String does.
//	func (id RequestID) MarshalText() ([]byte, error)
//
//	// String returns the id as 32 hexadecimal digits.
//	func (id RequestID) String() string
//
//	// UnmarshalText decodes what MarshalText encoded.
//	func (id *RequestID) UnmarshalText(text []byte) (err error)
type RequestID = base.RequestID

// NewRequestID returns a random request ID.
func NewRequestID() RequestID { return base.NewRequestID() }

// ParseRequestID parses the output of RequestID.String. It returns [ErrInvalid]
// unless s is exactly 32 hexadecimal digits.
func ParseRequestID(s string) (RequestID, error) { return base.ParseRequestID(s) }
