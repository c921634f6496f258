package base

import (
	"errors"
	"fmt"
	"net/url"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Limits of a key. They are part of the storage format, so they can never be
// lowered.
const (
	MaxPrimaryBytes   = 1024
	MaxSecondaryBytes = 3072
)

// Key identifies one value. Primary selects the shard: all keys with one
// primary are stored together, ordered by Secondary. Both may hold any bytes.
// Primary has 1 to 1024 bytes, and Secondary 0 to 3072. Keys are compared
// bytewise, first by Primary, then by Secondary. Key is comparable and may
// serve as a map key.
type Key struct {
	Primary   string
	Secondary string
}

// K is shorthand for Key{Primary: primary, Secondary: secondary}.
func K(primary, secondary string) Key {
	return Key{Primary: primary, Secondary: secondary}
}

// Compare returns -1, 0 or +1 as k is ordered before, at or after other.
func (k Key) Compare(other Key) int {
	if c := strings.Compare(k.Primary, other.Primary); c != 0 {
		return c
	}
	return strings.Compare(k.Secondary, other.Secondary)
}

// IsZero reports whether k is the zero key, which names nothing.
func (k Key) IsZero() bool { return k == Key{} }

// Bytes returns the combined length of the primary and the secondary.
func (k Key) Bytes() int { return len(k.Primary) + len(k.Secondary) }

// Validate returns an error that wraps ErrInvalid or ErrTooLarge if k is not
// a valid key.
func (k Key) Validate() error {
	switch {
	case k.Primary == "":
		return fmt.Errorf("%w: the primary of a key must not be empty", ErrInvalid)
	case len(k.Primary) > MaxPrimaryBytes:
		return fmt.Errorf("%w: primary of %d bytes, at most %d are allowed", ErrTooLarge, len(k.Primary), MaxPrimaryBytes)
	case len(k.Secondary) > MaxSecondaryBytes:
		return fmt.Errorf("%w: secondary of %d bytes, at most %d are allowed", ErrTooLarge, len(k.Secondary), MaxSecondaryBytes)
	}
	return nil
}

// String returns k as "primary:secondary". Bytes that would make that
// ambiguous or unprintable are percent-encoded, so ParseKey(k.String()) == k
// for every key, and the result is safe in a log line or a terminal.
func (k Key) String() string {
	var b strings.Builder
	b.Grow(k.Bytes() + 1)
	escapeInto(&b, k.Primary, true)
	b.WriteByte(':')
	escapeInto(&b, k.Secondary, false)
	return b.String()
}

// maxShown is how many bytes of each part of a key an error message includes, so that a long key does not bury the reason that
// follows it. Most keys are shorter.
const maxShown = 256

// brief formats the key for an error message. It redacts index entries, and truncates a long primary or secondary with "...".
func (k Key) brief() string {
	k = Redact(k)
	cut := func(part string) string {
		if len(part) <= maxShown {
			return part
		}
		return part[:maxShown] + "..."
	}
	return Key{Primary: cut(k.Primary), Secondary: cut(k.Secondary)}.String()
}

// ParseKey is the inverse of Key.String. The first unescaped colon ends the
// primary; further colons belong to the secondary. ParseKey returns an error that
// wraps ErrInvalid if s has no colon or a broken escape.
func ParseKey(s string) (Key, error) {
	primary, secondary, found := strings.Cut(s, ":")
	if !found {
		return Key{}, fmt.Errorf("%w: key %q has no colon between primary and secondary", ErrInvalid, s)
	}
	var k Key
	var err error
	if k.Primary, err = unescape(primary); err != nil {
		return Key{}, err
	}
	if k.Secondary, err = unescape(secondary); err != nil {
		return Key{}, err
	}
	return k, nil
}

const hexDigits = "0123456789ABCDEF"

// escapeInto percent-encodes '%', ASCII control characters, spaces, bytes
// that are not part of valid UTF-8 or not printable and, in a primary, the
// colon.
func escapeInto(b *strings.Builder, s string, colon bool) {
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		valid := r != utf8.RuneError || size > 1 // the input may contain a genuine U+FFFD
		// IsGraphic also excludes format characters, such as bidirectional overrides.
		if valid && r != '%' && (r != ':' || !colon) && unicode.IsGraphic(r) && !unicode.IsSpace(r) {
			b.WriteString(s[:size])
		} else {
			for _, c := range []byte(s[:size]) {
				b.WriteByte('%')
				b.WriteByte(hexDigits[c>>4])
				b.WriteByte(hexDigits[c&15])
			}
		}
		s = s[size:]
	}
}

func unescape(s string) (string, error) {
	text, err := url.PathUnescape(s)
	var bad url.EscapeError
	switch {
	case err == nil:
		return text, nil
	case errors.As(err, &bad) && len(bad) < len("%00"):
		return "", fmt.Errorf("%w: key ends inside the escape %q", ErrInvalid, string(bad))
	default:
		return "", fmt.Errorf("%w: key has the invalid escape %q", ErrInvalid, string(bad))
	}
}
