package wire

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
)

// FaultOfText returns what is wrong with a decoded text that must have least to most bytes and no
// control characters, or "".
func FaultOfText(what, s string, least, most int) string {
	switch {
	case len(s) < least:
		return what + " is missing"
	case len(s) > most:
		return fmt.Sprintf("%s has %d bytes, at most %d are allowed", what, len(s), most)
	case !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl):
		return what + " is not plain text"
	}
	return ""
}

// FaultOfHex returns what is wrong with an id that must have so many lower-case hexadecimal digits, or "".
func FaultOfHex(what, s string, digits int) string {
	if len(s) != digits || strings.Trim(s, "0123456789abcdef") != "" {
		return fmt.Sprintf("%s is not %d lower-case hexadecimal digits", what, digits)
	}
	return ""
}

// AppendChecksum returns a line of text, followed by a line with its xxhash64 in hexadecimal.
// Small files that people may want to read have this frame, and keep it in later formats, so that
// a newer file can be told from a damaged one.
func AppendChecksum(line []byte) []byte { return fmt.Appendf(line, "\n%016x\n", xxhash.Sum64(line)) }

// VerifyChecksum returns the line of text in a file that AppendChecksum has made, and false if the
// file is damaged.
func VerifyChecksum(file []byte) (line []byte, ok bool) {
	line, sum, _ := bytes.Cut(file, []byte("\n"))
	return line, string(sum) == fmt.Sprintf("%016x\n", xxhash.Sum64(line))
}
