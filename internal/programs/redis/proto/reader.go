package proto

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"
)

const (
	// MaxArgs bounds the arguments of a command. Each costs argBytes besides its data.
	MaxArgs  = 1 << 20
	argBytes = 32
	// maxInline bounds an inline command, as in Redis.
	maxInline = 64 << 10
	// maxHeader bounds a line that holds a length.
	maxHeader = 32
)

// ProtocolError reports malformed input. The stream cannot be parsed any further.
type ProtocolError string

// Error returns the text that Redis uses.
func (e ProtocolError) Error() string { return "Protocol error: " + string(e) }

// Reader splits a stream into commands. Its buffer grows only when it is full, and then follows a
// declared length by a few megabytes at most. The zero Reader is ready once Limit is set.
type Reader struct {
	// Limit is the largest command in bytes. It may change between commands.
	Limit int

	buf     []byte // buf[start:] has not been returned yet
	start   int
	freed   int  // buf[:freed] holds commands that are no longer valid
	full    bool // the last read filled the buffer
	retired int  // bytes of earlier buffers that hold valid commands

	// The state of an incomplete array, so that no byte is parsed twice. Offsets count from start.
	parsed  int
	missing int // arguments
	need    int // the end of the argument that is arriving; 0 if its length is not known
	spans   []span

	args [][]byte // backs the results of Next
}

type span struct{ from, to uint32 }

// Next returns the next command, or nil if more input is needed. The result is valid until Recycle.
// Errors are of type ProtocolError.
func (r *Reader) Next() ([][]byte, error) {
	for r.Buffered() > 0 {
		in, first := r.buf[r.start:], len(r.args)
		parse := r.inline
		if in[0] == '*' {
			parse = r.array
		}
		n, err := parse(in)
		if n == 0 || err != nil {
			return nil, err
		}
		r.start += n
		if len(r.args) > first { // empty commands are skipped
			return r.args[first:len(r.args):len(r.args)], nil
		}
	}
	return nil, nil
}

// array parses an array of bulk strings. It returns the bytes consumed, 0 if the array is incomplete.
func (r *Reader) array(in []byte) (int, error) {
	if r.parsed == 0 {
		count, n, ok := header(in)
		if !ok || count > MaxArgs {
			return 0, ProtocolError("invalid multibulk length")
		}
		if n == 0 || count <= 0 {
			return n, nil
		}
		r.parsed, r.missing, r.spans = n, int(count), r.spans[:0]
	}
	for ; r.missing > 0; r.missing-- {
		rest := in[r.parsed:]
		if len(rest) == 0 {
			return 0, nil
		}
		if rest[0] != '$' {
			return 0, ProtocolError(fmt.Sprintf("expected '$', got '%c'", rest[0]))
		}
		size, n, ok := header(rest)
		switch {
		case !ok || size < 0 || size > 512<<20:
			return 0, ProtocolError("invalid bulk length")
		case n == 0:
			return 0, nil
		}
		from := r.parsed + n
		to := from + int(size)
		switch {
		case to+2 > r.Limit:
			return 0, r.tooLarge()
		case to+2 > len(in):
			r.need = to + 2
			return 0, nil
		case in[to] != '\r' || in[to+1] != '\n':
			return 0, ProtocolError("bulk string is longer than its declared length")
		}
		r.spans, r.parsed = append(r.spans, span{uint32(from), uint32(to)}), to+2
		r.need = 0
	}
	r.args = slices.Grow(r.args, len(r.spans))
	for _, s := range r.spans {
		r.args = append(r.args, in[s.from:s.to:s.to])
	}
	n := r.parsed
	r.parsed = 0
	return n, nil
}

func (r *Reader) tooLarge() error {
	return ProtocolError(fmt.Sprintf("command exceeds the limit of %d bytes", r.Limit))
}

// header parses a line such as "$12\r\n". n is its length, 0 if it is incomplete.
func header(in []byte) (value int64, n int, ok bool) {
	end := bytes.IndexByte(in[:min(len(in), maxHeader)], '\n')
	if end < 0 {
		return 0, 0, len(in) < maxHeader
	}
	if in[end-1] != '\r' {
		return 0, 0, false
	}
	value, ok = ParseInt(in[1 : end-1])
	return value, end + 1, ok
}

// inline parses a line of words, as typed into telnet.
func (r *Reader) inline(in []byte) (int, error) {
	limit := min(maxInline, r.Limit)
	end := bytes.IndexByte(in[:min(len(in), limit)], '\n')
	if end < 0 {
		if len(in) >= limit {
			return 0, ProtocolError("too big inline request")
		}
		return 0, nil
	}
	for line := in[:end]; ; {
		if line = bytes.TrimLeft(line, spaces); len(line) == 0 {
			return end + 1, nil
		}
		word, rest, ok := inlineWord(line)
		if !ok {
			return 0, ProtocolError("unbalanced quotes in request")
		}
		r.args, line = append(r.args, word), rest
	}
}

const spaces = " \t\r\v\f"

func isSpace(c byte) bool { return strings.IndexByte(spaces, c) >= 0 }

// inlineWord returns the first word of line. A closing quote must end the word.
func inlineWord(line []byte) (word, rest []byte, ok bool) {
	word = []byte{}
	var quote byte
	for i := 0; i < len(line); i++ {
		switch c := line[i]; {
		case quote == 0 && isSpace(c):
			return word, line[i:], true
		case quote == 0 && (c == '"' || c == '\''):
			quote = c
		case quote != 0 && c == quote:
			return word, line[i+1:], i+1 == len(line) || isSpace(line[i+1])
		case c == '\\' && i+1 < len(line) && (quote == '"' || quote == '\'' && line[i+1] == '\''):
			c, n := unescape(line[i+1:])
			word, i = append(word, c), i+n
		default:
			word = append(word, c)
		}
	}
	return word, nil, quote == 0
}

// unescape decodes what follows a backslash, and returns how many bytes it used.
func unescape(in []byte) (byte, int) {
	var decoded [1]byte
	if len(in) >= 3 && in[0] == 'x' {
		if _, err := hex.Decode(decoded[:], in[1:3]); err == nil {
			return decoded[0], 3
		}
	}
	if i := strings.IndexByte("nrtba", in[0]); i >= 0 {
		return "\n\r\t\b\a"[i], 1
	}
	return in[0], 1
}
