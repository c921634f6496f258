package wire

import (
	"bytes"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/cespare/xxhash/v2"
)

// FaultOfText validates a decoded string, which must be UTF-8 without control characters, and have between least and most bytes. It
// returns a description of the problem that calls the field what, or "" if s is valid.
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

// FaultOfHex is like FaultOfText, for an ID that must consist of the given number of lower-case hexadecimal digits.
func FaultOfHex(what, s string, digits int) string {
	if len(s) != digits || strings.Trim(s, "0123456789abcdef") != "" {
		return fmt.Sprintf("%s is not %d lower-case hexadecimal digits", what, digits)
	}
	return ""
}

// AppendChecksum returns a line of text, followed by a line with its xxhash64 in hexadecimal.
// Small files that people may want to read use this framing. Later formats must keep it, so that a reader can distinguish a newer
// file from a corrupt one.
func AppendChecksum(line []byte) []byte { return fmt.Appendf(line, "\n%016x\n", xxhash.Sum64(line)) }

// VerifyChecksum returns the line of text in a file that AppendChecksum produced. It reports false if the file is corrupt.
func VerifyChecksum(file []byte) (line []byte, ok bool) {
	line, sum, _ := bytes.Cut(file, []byte("\n"))
	return line, string(sum) == fmt.Sprintf("%016x\n", xxhash.Sum64(line))
}
