// Package keytext prints the primary or secondary of a key for people, and parses what they paste back.
//
// A "part" is a primary or a secondary. Most parts are printed unchanged. A part that would not survive a terminal, a shell or a text
// field is printed in a marked form, which starts with a marker, is a single word and needs no quotes:
//
//	%tuple:order,17,=0042,@2031-01-02T03:04:05Z    Tuple("order", 17, "0042", a time)
//	%bytes:a%00b                                   any bytes, percent-encoded
//
// In a tuple, "=" precedes a string that would otherwise be read as something else. Both markers are invalid escape
// sequences, so they do not occur in percent-encoded text. The console has the same rules in keytext.js, and a test compares them.
package keytext

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/base"
)

const (
	tupleMarker = "%tuple:"
	bytesMarker = "%bytes:"

	stringSign = "="
	timeSign   = "@"
)

// Format returns the text that Parse turns into part. It has only printable characters.
func Format(part string) string {
	if text, ok := formatTuple(part); ok {
		return text
	}
	if isPlain(part) {
		return part
	}
	return FormatBytes(part)
}

// FormatBytes returns the marked form that suits any part except the empty one. It has no comma.
func FormatBytes(part string) string { return bytesMarker + escape(part) }

// Word returns Format(part) as a word of a shell's command line.
func Word(part string) string { return Quote(Format(part)) }

// Quote returns text as a word of a shell's command line. It adds quotes only where a shell needs them.
func Quote(text string) string {
	special := func(r rune) bool { return !isSafe(r) && r != '%' && r != ',' }
	expands := strings.HasPrefix(text, "=") // zsh expands "=name" to the path of that command
	if text != "" && !expands && !strings.ContainsFunc(text, special) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// isSafe reports whether a character means nothing to a shell or to Parse.
func isSafe(r rune) bool {
	return unicode.In(r, unicode.Letter, unicode.Number, unicode.Mark) || strings.ContainsRune("+-./:=@_", r)
}

// isPlain reports whether a part can be printed unchanged.
func isPlain(part string) bool {
	unprintable := func(r rune) bool { return r == utf8.RuneError || !unicode.IsPrint(r) }
	marked := strings.HasPrefix(part, tupleMarker) || strings.HasPrefix(part, bytesMarker)
	padded := strings.Trim(part, " ") != part
	likeFlag := len(part) > 1 && part[0] == '-' && !isDigit(rune(part[1]))
	return !marked && !padded && !likeFlag && !strings.ContainsFunc(part, unprintable)
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

func isInteger(text string) bool {
	digits := strings.TrimPrefix(text, "-")
	return digits != "" && strings.TrimFunc(digits, isDigit) == ""
}

func escape(text string) string {
	var b strings.Builder
	for text != "" {
		r, size := utf8.DecodeRuneInString(text)
		if isSafe(r) {
			b.WriteRune(r)
		} else {
			for _, c := range []byte(text[:size]) {
				fmt.Fprintf(&b, "%%%02X", c)
			}
		}
		text = text[size:]
	}
	return b.String()
}

// formatTuple returns the marked form of a part that is a tuple. It reports false for a tuple of only integers, which cannot be
// distinguished from text such as "a1", and for a tuple with a time whose year RFC 3339 cannot express.
func formatTuple(part string) (text string, ok bool) {
	if !strings.ContainsAny(part, "\x00@") {
		return "", false
	}
	elements, err := base.ParseTuple(part)
	if err != nil {
		return "", false
	}
	texts := make([]string, len(elements))
	for i, element := range elements {
		texts[i] = formatElement(element)
	}
	text = tupleMarker + strings.Join(texts, ",")
	parsed, err := Parse(text)
	return text, err == nil && parsed == part
}

func formatElement(element any) string {
	switch element := element.(type) {
	case time.Time:
		return timeSign + element.Format(time.RFC3339Nano)
	case string:
		signed := strings.HasPrefix(element, stringSign) || strings.HasPrefix(element, timeSign)
		if element == "" || signed || isInteger(element) {
			return stringSign + escape(element)
		}
		return escape(element)
	}
	return fmt.Sprint(element)
}

// Parse is the inverse of Format. It returns a text without a marker unchanged. A marked form must not be empty, so that an unset
// shell variable cannot widen a prefix.
func Parse(text string) (string, error) {
	if list, ok := strings.CutPrefix(text, tupleMarker); ok {
		return parseTuple(strings.Split(list, ","))
	}
	escaped, ok := strings.CutPrefix(text, bytesMarker)
	switch {
	case !ok:
		return text, nil
	case escaped == "":
		return "", errors.New("nothing follows the marker")
	}
	return unescape(escaped)
}

func parseTuple(texts []string) (string, error) {
	if slices.Contains(texts, "") {
		return "", errors.New("a part of the tuple is missing; write " + stringSign + " for an empty string")
	}
	elements := make([]any, len(texts))
	for i, text := range texts {
		element, err := parseElement(text)
		if err != nil {
			return "", err
		}
		elements[i] = element
	}
	return base.Tuple(elements...), nil
}

func parseElement(text string) (any, error) {
	if stamp, ok := strings.CutPrefix(text, timeSign); ok {
		t, err := time.Parse(time.RFC3339Nano, stamp)
		if err != nil {
			return nil, fmt.Errorf("%s is not a time such as @2031-01-02T03:04:05Z; write %s%s for a string", text, stringSign, text)
		}
		return t, nil
	}
	if !isInteger(text) {
		return unescape(strings.TrimPrefix(text, stringSign))
	}
	if n, err := strconv.ParseInt(text, 10, 64); err == nil && strconv.FormatInt(n, 10) == text {
		return n, nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil && strconv.FormatUint(n, 10) == text {
		return n, nil
	}
	return nil, fmt.Errorf("%s is not a 64-bit integer without leading zeros; write %s%s for a string", text, stringSign, text)
}

func unescape(text string) (string, error) {
	part, err := url.PathUnescape(text)
	if err != nil {
		return "", errors.New("% must be followed by two hexadecimal digits; write %25 for a percent sign")
	}
	return part, nil
}
