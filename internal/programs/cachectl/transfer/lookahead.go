package transfer

import (
	"bytes"
	"io"
	"slices"
	"unicode/utf8"
)

// lookaheadBytes is how much text must be valid UTF-8, from the first byte that is not ASCII, before that byte is trusted.
const lookaheadBytes = 8 << 20

// utf8Lookahead passes input through unchanged, and finds out early that it is not UTF-8. Checking each row is not enough:
// some names in GBK and similar encodings are also valid UTF-8, with another meaning.
type utf8Lookahead struct {
	in      io.Reader
	err     error // from in, to be returned after ahead
	ahead   bytes.Buffer
	checked bool
	lf, cr  int // counts of line endings

	invalidLine int // 0 unless invalid UTF-8 was found
}

func (r *utf8Lookahead) Read(p []byte) (int, error) {
	switch {
	case r.ahead.Len() > 0:
		return r.ahead.Read(p)
	case r.err != nil:
		return 0, r.err
	case r.checked:
		return r.in.Read(p)
	}
	n, err := r.in.Read(p)
	if isASCII(p[:n]) {
		r.countLines(p[:n])
		return n, err
	}
	r.ahead.Write(p[:n])
	if err == nil {
		_, err = io.CopyN(&r.ahead, r.in, lookaheadBytes)
	}
	r.err = err
	r.check(r.ahead.Bytes())
	return r.ahead.Read(p)
}

// check sets invalidLine. Unless the input has ended, text may end within a character.
func (r *utf8Lookahead) check(text []byte) {
	r.checked = true
	for i := 0; i < len(text) && (r.err == io.EOF || utf8.FullRune(text[i:])); {
		char, size := utf8.DecodeRune(text[i:])
		if char == utf8.RuneError && size == 1 {
			r.countLines(text[:i])
			r.invalidLine = max(r.lf, r.cr) + 1
			return
		}
		i += size
	}
}

func (r *utf8Lookahead) countLines(text []byte) {
	r.lf += bytes.Count(text, []byte{'\n'})
	r.cr += bytes.Count(text, []byte{'\r'})
}

func isASCII(text []byte) bool {
	return !slices.ContainsFunc(text, func(c byte) bool { return c >= utf8.RuneSelf })
}
