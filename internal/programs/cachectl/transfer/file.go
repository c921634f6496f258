package transfer

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"iter"
	"time"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/unicode"
)

// The file formats.
const (
	JSONL = "jsonl"
	CSV   = "csv"
)

// FileOptions describes a file. The zero value detects everything that can be detected.
type FileOptions struct {
	Format    string            // JSONL or CSV
	Encoding  encoding.Encoding // of a file without a byte order mark; nil means UTF-8 or UTF-16
	Delimiter byte              // of CSV
	Zone      *time.Location    // of expiry times without an offset

	// The names of the columns or JSON fields, if they are not the standard ones.
	Primary, Secondary, Value, ExpiresAt string
	// IgnoreUnknown permits other columns or fields. Setting any of the names above implies it.
	IgnoreUnknown bool

	// Warn is called for input that is skipped or adjusted, once for each kind. It must not be nil.
	Warn func(message string)
}

// LookupEncoding returns the encoding with the given name, or nil for UTF-8, which needs no conversion.
func LookupEncoding(name string) (encoding.Encoding, error) {
	e, err := htmlindex.Get(name)
	if err != nil {
		return nil, errors.New("expected an encoding such as gb18030, big5, shift_jis or windows-1252")
	}
	if e == unicode.UTF8 {
		return nil, nil
	}
	return e, nil
}

// headBytes is how much of a file is examined for its encoding, format and header.
const headBytes = 64 << 10

const byteOrderMark = "\ufeff"

// file is the state that the CSV and JSONL readers share.
type file struct {
	FileOptions
	in        *bufio.Reader // UTF-8, not yet validated
	converted bool
	lookahead utf8Lookahead      // unused if the encoding is known
	given     [fieldCount]string // the names in the options
	warned    map[string]bool
}

// ReadFile yields the rows of a CSV or JSON Lines file. An error ends the sequence.
func ReadFile(r io.Reader, o FileOptions) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		f := &file{FileOptions: o, given: [...]string{o.Primary, o.Secondary, o.Value, o.ExpiresAt}, warned: map[string]bool{}}
		f.IgnoreUnknown = o.IgnoreUnknown || f.given != [fieldCount]string{}
		next, err := f.open(r)
		for err == nil {
			var row Row
			if row, err = next(); err == nil && !yield(row, nil) {
				return
			}
		}
		if err != io.EOF {
			yield(Row{}, err)
		}
	}
}

// open detects the encoding and the format. The function it returns reads one row, and returns io.EOF after the last.
func (f *file) open(r io.Reader) (func() (Row, error), error) {
	f.in = bufio.NewReaderSize(r, headBytes)
	head, err := f.head()
	if err != nil {
		return nil, err
	}
	if e, err := f.detectEncoding(head); err != nil {
		return nil, err
	} else if e != nil {
		f.in, f.converted = bufio.NewReaderSize(e.NewDecoder().Reader(f.in), headBytes), true
	} else if !bytes.HasPrefix(head, []byte(byteOrderMark)) {
		f.lookahead.in = f.in
		f.in = bufio.NewReaderSize(&f.lookahead, headBytes)
	}
	if head, err = f.head(); err != nil {
		return nil, err
	}
	if bytes.HasPrefix(head, []byte(byteOrderMark)) {
		head = head[len(byteOrderMark):]
		_, _ = f.in.Discard(len(byteOrderMark)) // it is buffered
	}
	text := bytes.TrimSpace(head)
	switch {
	case len(text) == 0 && len(head) < headBytes-len(byteOrderMark):
		f.Warn("the input is empty")
		return nil, io.EOF
	case f.Format != CSV && bytes.HasPrefix(text, []byte("[")) && bytes.HasPrefix(bytes.TrimSpace(text[1:]), []byte("{")):
		return nil, inputErrorf(1, "the input is a JSON array, but JSON Lines has one object per line; convert it with jq -c '.[]'")
	case f.Format == JSONL, f.Format == "" && bytes.HasPrefix(text, []byte("{")):
		return newJSONLReader(f).next, nil
	}
	c := &csvReader{file: f}
	return c.next, c.readHeader(head)
}

// head returns the start of the input without consuming it.
func (f *file) head() ([]byte, error) {
	head, err := f.in.Peek(headBytes)
	if err == io.EOF {
		err = nil
	}
	return head, err
}

// detectEncoding returns nil for UTF-8. A byte order mark takes precedence over the options.
func (f *file) detectEncoding(head []byte) (encoding.Encoding, error) {
	starts := func(prefix string) bool { return bytes.HasPrefix(head, []byte(prefix)) }
	switch {
	case starts("PK\x03\x04"), starts("\xd0\xcf\x11\xe0"):
		return nil, inputErrorf(0, "the input is a workbook or a ZIP archive; save the sheet as CSV")
	case starts("\x1f\x8b"):
		return nil, inputErrorf(0, "the input is compressed; use gzip -dc FILE | cachectl import -")
	case starts("\xff\xfe\x00\x00"), starts("\x00\x00\xfe\xff"):
		return nil, inputErrorf(0, "the input is encoded as UTF-32; save it as UTF-8")
	case starts(byteOrderMark):
		return nil, nil
	case starts("\xff\xfe"), f.Encoding == nil && len(head) > 1 && head[1] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM), nil
	case starts("\xfe\xff"), f.Encoding == nil && starts("\x00"):
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM), nil
	}
	lines := head[:bytes.LastIndexAny(head, "\r\n")+1] // head may end within a character
	if f.Encoding != nil && utf8.Valid(lines) && utf8.RuneCount(lines) < len(lines) {
		f.Warn("the input looks like UTF-8; if it is, --encoding garbles its text")
	}
	return f.Encoding, nil
}

// checkText rejects bytes that are invalid in the file's encoding. Decoders replace those with U+FFFD.
func (f *file) checkText(line int, text []byte) error {
	const advice = "specify the file's encoding, such as --encoding gb18030 or --encoding windows-1252"
	switch {
	case f.converted && bytes.Contains(text, []byte("\ufffd")):
		return inputErrorf(line, "the text is invalid in the file's encoding, or contains U+FFFD; check --encoding, or save the file as UTF-8")
	case !utf8.Valid(text):
		return inputErrorf(line, "invalid UTF-8; %s", advice)
	case f.lookahead.invalidLine > 0 && !isASCII(text):
		return inputErrorf(line, "the text may be misread, because line %d is invalid UTF-8; %s", f.lookahead.invalidLine, advice)
	}
	return nil
}

// name returns the column name of a field.
func (f *file) name(field int) string { return cmp.Or(f.given[field], fieldNames()[field]) }

// warnOnce reports the first occurrence of each message.
func (f *file) warnOnce(line int, message string) {
	const maxWarnings = 100
	if !f.warned[message] && len(f.warned) < maxWarnings {
		f.warned[message] = true
		f.Warn(fmt.Sprintf("line %d: %s", line, message))
	}
}

// unknown reports a column or field that is not imported. It may be a misspelled secondary or expiry time, and ignoring
// those would merge keys or make them permanent.
func (f *file) unknown(line int, kind, name string) error {
	if !f.IgnoreUnknown {
		return inputErrorf(line, "unknown %s %.60q; select it with --secondary-column or --expires-column, or pass --ignore-unknown", kind, name)
	}
	f.warnOnce(line, fmt.Sprintf("ignoring %s %.60q", kind, name))
	return nil
}
