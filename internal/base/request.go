package base

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/cespare/xxhash/v2"
)

// RequestID identifies one request of a caller. A write that carries an ID is
// applied at most once, however often it is retried. The zero ID means none.
type RequestID [16]byte

// NewRequestID returns a random id.
func NewRequestID() RequestID {
	var id RequestID
	_, _ = rand.Read(id[:]) // never fails: crypto/rand documents it
	return id
}

// generatedMark is the suffix of every ID from GenerateRequestID. The C++ clients use the same bytes.
const generatedMark = "\xd1\x5c\xa7\x0e\x9b\x42"

// GenerateRequestID returns an ID for a write whose caller has supplied none, and which only the library retries. Such IDs have a
// short retention. One in 10^14 random IDs looks like them.
func GenerateRequestID() RequestID {
	id := NewRequestID()
	copy(id[len(id)-len(generatedMark):], generatedMark)
	return id
}

// IsGenerated reports whether id is a result of GenerateRequestID.
func IsGenerated(id RequestID) bool { return string(id[len(id)-len(generatedMark):]) == generatedMark }

// The limits for the IDs of GenerateRequestID. Before Format070 they are the defaults for all IDs.
const (
	GeneratedRequestRetention = 10 * time.Minute
	GeneratedRequestsPerShard = 100_000
)

// ShortRequestLimits returns GeneratedRequestRetention and GeneratedRequestsPerShard as RequestLimits.
func ShortRequestLimits() RequestLimits {
	return RequestLimits{Retention: GeneratedRequestRetention, PerShard: GeneratedRequestsPerShard}
}

// The layout of an ID from NewNodeRequestID. The first nodeHashBytes are a hash of the node's ID, and the following bytes up to
// checksumOffset are random. The last six bytes, selected by sumMask, are a checksum of the first ten, which distinguishes such
// IDs from those of callers.
const (
	nodeHashBytes  = 3
	checksumOffset = 10
	sumMask        = 1<<(8*(16-checksumOffset)) - 1
)

// NewNodeRequestID returns an ID that a node assigns to a write whose caller supplied none. If the write's outcome is unknown, its error
// carries this ID, which the caller can pass to Outcome but cannot use for another write.
func NewNodeRequestID(node string) RequestID {
	id := NewRequestID()
	name := nodeSum(node)
	copy(id[:], name[:])
	tail := id[checksumOffset-2:]
	binary.BigEndian.PutUint64(tail, binary.BigEndian.Uint64(tail)&^sumMask)
	binary.BigEndian.PutUint64(tail, binary.BigEndian.Uint64(tail)|sumOf(id))
	return id
}

// IsNodeRequestID reports whether id comes from NewNodeRequestID. One in 10^14 random IDs is a false positive.
func IsNodeRequestID(id RequestID) bool {
	return binary.BigEndian.Uint64(id[checksumOffset-2:])&sumMask == sumOf(id)
}

// AssignedBy reports whether an ID from NewNodeRequestID may come from the given node. Two nodes can have the same hash.
func AssignedBy(id RequestID, node string) bool {
	return [nodeHashBytes]byte(id[:nodeHashBytes]) == nodeSum(node)
}

func nodeSum(node string) [nodeHashBytes]byte {
	var sum [8]byte
	binary.BigEndian.PutUint64(sum[:], xxhash.Sum64String(node))
	return [nodeHashBytes]byte(sum[:nodeHashBytes])
}

func sumOf(id RequestID) uint64 {
	const made = 0x6d616465 // distinguishes this checksum from a plain xxhash, with which callers might end their own IDs
	return (xxhash.Sum64(id[:checksumOffset]) ^ made) & sumMask
}

// Derive returns the ID for one step of a request that makes several writes. The same id and step
// always give the same result, in any process and release, so a retry of the request retries each step.
// The zero ID derives the zero ID: unrelated requests that lack an ID must not come to share one.
func (id RequestID) Derive(step string) RequestID {
	if id.IsZero() {
		return id
	}
	sum := sha256.Sum256(append(id[:], step...))
	return RequestID(sum[:len(id)])
}

// For returns an ID that is stored on the shard of a primary, so that an Update of that primary commits in one log entry.
// Like Derive, it always gives the same result and keeps the zero ID. Every retry must pass the same primary. The result
// keeps 64 random bits, and Derive undoes its effect, so call For last.
//
// Two requests for the same primary collide if those bits are equal while both IDs are retained. The second then gets the result of the
// first, and is not applied. With a million retained IDs of one primary, the chance is 1 in 18 trillion for each request.
func (id RequestID) For(primary string) RequestID {
	if id.IsZero() {
		return id
	}
	sum := sha256.Sum256(id[:])
	binary.BigEndian.PutUint64(sum[:], xxhash.Sum64String(primary)) // the same hash selects the shard of a key
	return RequestID(sum[:len(id)])
}

// IsZero reports whether id is the zero id, which names no request.
func (id RequestID) IsZero() bool { return id == RequestID{} }

// String returns the id as 32 hexadecimal digits.
func (id RequestID) String() string { return hex.EncodeToString(id[:]) }

// ParseRequestID is the inverse of RequestID.String.
func ParseRequestID(s string) (RequestID, error) {
	var id RequestID
	if len(s) != 2*len(id) {
		return RequestID{}, fmt.Errorf("%w: request id of %d characters, want 32 hexadecimal digits", ErrInvalid, len(s))
	}
	if _, err := hex.Decode(id[:], []byte(s)); err != nil {
		return RequestID{}, fmt.Errorf("%w: request id is not hexadecimal", ErrInvalid)
	}
	return id, nil
}

// MarshalText encodes the id as String does.
func (id RequestID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// UnmarshalText decodes what MarshalText encoded.
func (id *RequestID) UnmarshalText(text []byte) (err error) {
	*id, err = ParseRequestID(string(text))
	return err
}
