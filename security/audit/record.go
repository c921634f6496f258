package audit

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
)

// Record describes one performed or attempted action. Empty fields are omitted from
// the log.
type Record struct {
	Who     string   // the principal
	Token   string   // ID of the principal's token
	Via     string   // origin of the call
	Do      string   // the action, such as "put"
	Key     string   // see Log.Key
	Keys    []string // keys of a batch
	Range   string   // range of a scan; see Log.Range
	Count   int      // number of occurrences this record represents
	About   string   // the affected node, role, token or directory
	Grants  string   // a role's rules, or what a token was created with
	Outcome string
	Version uint64
	Request string
	// Seq and Hash are set in an anchor. They are the chain head of the node named
	// in About.
	Seq  uint64
	Hash string
}

// The values of Record.Do in the records that a Log writes about itself and about other nodes.
const (
	doStart   = "start"
	doStop    = "stop"
	doLost    = "lost"    // Count records could not be written
	doRetired = "retired" // the retention removes the files with records up to Seq
	doRefused = "refused" // Count further calls were refused within one second, without records of their own
	doAnchor  = "anchor"  // Hash is the hash of record Seq of the node About
)

// stamp formats the timestamps of records. They always have six fractional digits, so that they sort as text. It caches the text up
// to the seconds, which many consecutive records share.
type stamp struct {
	second int64
	text   [27]byte // such as 2006-01-02T15:04:05.123456Z
}

// of returns the text of a time. The result is valid until the next call.
func (s *stamp) of(t time.Time) []byte {
	if second := t.Unix(); second != s.second || s.text[0] == 0 {
		s.second = second
		copy(s.text[:], t.UTC().AppendFormat(s.text[:0], "2006-01-02T15:04:05.000000Z"))
	}
	for i, micros := len(s.text)-2, t.Nanosecond()/1000; i > len(s.text)-8; i-- {
		s.text[i] = byte('0' + micros%10)
		micros /= 10
	}
	return s.text[:]
}

// appendLine appends the line of a record, with its line feed.
func appendLine(b []byte, r *Record, seq uint64, at []byte, node string, prev [sha256.Size]byte) []byte {
	b = append(b, `{"seq":`...)
	b = strconv.AppendUint(b, seq, 10)
	b = append(b, `,"time":"`...)
	b = append(append(b, at...), '"')
	for _, f := range [...]struct{ name, value string }{
		{"node", node}, {"who", r.Who}, {"token", r.Token}, {"via", r.Via}, {"do", r.Do}, {"key", r.Key}, {"range", r.Range}, {"about", r.About}, {"grants", r.Grants},
	} {
		b = appendField(b, f.name, f.value)
	}
	if len(r.Keys) > 0 {
		b = append(b, `,"keys":[`...)
		for i, key := range r.Keys {
			if i > 0 {
				b = append(b, ',')
			}
			b = appendString(b, key)
		}
		b = append(b, ']')
	}
	if r.Count > 0 {
		b = strconv.AppendInt(append(b, `,"count":`...), int64(r.Count), 10)
	}
	b = appendField(b, "outcome", r.Outcome)
	if r.Version > 0 {
		b = strconv.AppendUint(append(b, `,"version":`...), r.Version, 10)
	}
	b = appendField(b, "request", r.Request)
	if r.Seq > 0 {
		b = strconv.AppendUint(append(b, `,"head":`...), r.Seq, 10)
	}
	b = appendField(b, "hash", r.Hash)
	b = append(b, `,"prev":"`...)
	b = hex.AppendEncode(b, prev[:])
	return append(b, "\"}\n"...)
}

func appendField(b []byte, name, value string) []byte {
	if value == "" {
		return b
	}
	b = append(append(append(b, `,"`...), name...), `":`...)
	return appendString(b, value)
}

// maxTextBytes bounds each string in a record, and is enough for any valid key, even fully escaped. It keeps oversized input from
// rejected calls from filling the disk.
const maxTextBytes = 3*(base.MaxPrimaryBytes+base.MaxSecondaryBytes) + 1

// appendString appends s as a JSON string, with control characters escaped. Invalid UTF-8 becomes U+FFFD. That does not affect
// keys, which Log.Key has already escaped.
func appendString(b []byte, s string) []byte {
	const digits = "0123456789abcdef"
	if len(s) > maxTextBytes {
		s = s[:maxTextBytes] + "..."
	}
	b = append(b, '"')
	if isSimple(s) {
		return append(append(b, s...), '"')
	}
	for _, c := range s {
		switch {
		case c == '"' || c == '\\':
			b = append(b, '\\', byte(c))
		case c < ' ' || c >= 0x7f && c < 0xa0 || c == 0x2028 || c == 0x2029:
			b = append(b, '\\', 'u', digits[c>>12&15], digits[c>>8&15], digits[c>>4&15], digits[c&15])
		default:
			b = utf8.AppendRune(b, c)
		}
	}
	return append(b, '"')
}

// isSimple reports whether s is printable ASCII that needs no escaping in JSON, as most strings are.
func isSimple(s string) bool {
	for i := range len(s) {
		if c := s[i]; c < ' ' || c >= 0x7f || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

// HashKey returns key as it is logged when Config.KeyHash is secret. The result is
// the hex-encoded HMAC-SHA-256 of the primary's length (a big-endian uint32), the
// primary and the secondary.
func HashKey(secret []byte, key base.Key) string {
	h := hmac.New(sha256.New, secret)
	h.Write(binary.BigEndian.AppendUint32(nil, uint32(len(key.Primary))))
	h.Write([]byte(key.Primary))
	h.Write([]byte(key.Secondary))
	return hex.EncodeToString(h.Sum(nil))
}
