package transfer

import (
	"bufio"
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/base/keytext"
)

// maxHeaderLine is the last line on which the header may start.
const maxHeaderLine = 50

// csvReader reads rows from CSV.
type csvReader struct {
	*file
	csvScanner
	header  []string        // folded names, without trailing empty ones
	columns [fieldCount]int // -1 if absent
}

// readHeader finds the first line that has the primary and value columns with any delimiter, and consumes it.
func (r *csvReader) readHeader(head []byte) error {
	delimiters := []byte(",;\t|")
	if r.Delimiter != 0 {
		delimiters = []byte{r.Delimiter}
	}
	var invalid error // a wrong encoding can hide the header
	rest := head
	for line := 1; line <= maxHeaderLine && len(rest) > 0; line++ {
		for _, delimiter := range delimiters {
			s := csvScanner{in: bufio.NewReader(bytes.NewReader(rest)), delimiter: delimiter, trim: true}
			if s.scan() != nil || !r.matchHeader(s.cells) {
				continue
			}
			above := head[:len(head)-len(rest)]
			if len(bytes.Trim(above, " \r\n\","+string(delimiter))) > 0 {
				r.warnOnce(line, "ignoring the text above this header")
			}
			first := rest[:lineLength(rest)]
			padded := bytes.Contains(first, []byte{delimiter, ' '}) || bytes.Contains(first, []byte{' ', delimiter})
			if padded {
				r.warnOnce(line, "the header has spaces around its cells, so spaces around all unquoted cells are removed")
			}
			_, _ = r.file.in.Discard(len(above)) // it is buffered
			r.csvScanner = csvScanner{in: r.file.in, delimiter: delimiter, trim: padded, lines: line - 1}
			return r.checkHeader()
		}
		text := rest[:lineLength(rest)]
		if rest = rest[len(text):]; invalid == nil && (len(rest) > 0 || line == 1) { // head may end within a character
			invalid = r.checkText(line, text)
		}
	}
	hasObject := bytes.Contains(head, []byte("\n{\"")) || bytes.Contains(head, []byte("\r{\""))
	if r.Format == "" && hasObject {
		return inputErrorf(1, "JSON Lines must have only objects; remove the text above the first one")
	}
	if invalid != nil {
		return invalid
	}
	first := bytes.TrimSpace(head)
	first = bytes.TrimSpace(first[:lineLength(first)])
	return inputErrorf(1, "found no header with the columns %q and %q in a file that starts with %.80q; add one, or pass --primary-column and --value-column",
		r.name(fieldPrimary), r.name(fieldValue), first)
}

// lineLength returns the length of the first line, including its line ending.
func lineLength(text []byte) int {
	i := bytes.IndexAny(text, "\r\n")
	switch {
	case i < 0:
		return len(text)
	case bytes.HasPrefix(text[i:], []byte("\r\n")):
		return i + 2
	}
	return i + 1
}

// matchHeader sets header and columns, and reports whether the required columns are present.
func (r *csvReader) matchHeader(cells [][]byte) bool {
	r.header = r.header[:0]
	for _, cell := range cells {
		r.header = append(r.header, foldName(string(cell)))
	}
	for len(r.header) > 0 && r.header[len(r.header)-1] == "" {
		r.header = r.header[:len(r.header)-1]
	}
	for field := range fieldCount {
		r.columns[field] = slices.Index(r.header, foldName(r.name(field)))
	}
	return r.columns[fieldPrimary] >= 0 && r.columns[fieldValue] >= 0
}

// checkHeader consumes the header and rejects missing, repeated and unknown columns.
func (r *csvReader) checkHeader() error {
	if err := r.scan(); err != nil {
		return err
	}
	if err := r.checkText(r.line, r.text); err != nil {
		return err
	}
	if !r.matchHeader(r.cells) {
		return inputErrorf(r.line, "the header has a space before a quoted name; remove it")
	}
	for field, i := range r.columns {
		if i < 0 && r.given[field] != "" {
			return inputErrorf(r.line, "the header has no column %q", r.given[field])
		}
		if i >= 0 && slices.Contains(r.header[i+1:], r.header[i]) {
			return inputErrorf(r.line, "the header has the column %q twice", r.name(field))
		}
	}
	r.IgnoreUnknown = r.IgnoreUnknown || !slices.Contains(r.columns[:], -1) // none can be a misspelling
	for i := range r.header {
		if slices.Contains(r.columns[:], i) {
			continue
		}
		if err := r.unknown(r.line, "column", string(r.cells[i])); err != nil {
			return err
		}
	}
	return nil
}

func blank(cells [][]byte) bool {
	return !slices.ContainsFunc(cells, func(cell []byte) bool { return len(bytes.TrimSpace(cell)) > 0 })
}

func (r *csvReader) next() (Row, error) {
	for {
		if err := r.scan(); err != nil {
			return Row{}, err
		}
		if err := r.checkText(r.line, r.text); err != nil {
			return Row{}, err
		}
		switch {
		case blank(r.cells):
		case r.repeatsHeader():
			r.warnOnce(r.line, "ignoring a repeated header")
		default:
			return r.row()
		}
	}
}

// repeatsHeader reports whether the record is another header, as in concatenated files.
func (r *csvReader) repeatsHeader() bool {
	return len(r.cells) >= len(r.header) && slices.EqualFunc(r.header, r.cells[:len(r.header)], func(name string, cell []byte) bool {
		return name == foldName(string(cell))
	})
}

func (r *csvReader) row() (row Row, err error) {
	width := len(r.header)
	if len(r.cells) > width && !blank(r.cells[width:]) {
		return row, inputErrorf(r.line, "the row has %d cells, but the header has %d; put quotes around a cell that contains %q", len(r.cells), width, r.delimiter)
	}
	// Some programs omit empty cells at the end of a row. Without a line break, the file was more likely cut off.
	if len(r.cells) < width && (!r.terminated || len(r.cells) <= slices.Max(r.columns[:fieldExpiresAt])) {
		return row, inputErrorf(r.line, "the row has only %d of the header's %d cells", len(r.cells), width)
	}
	if len(r.cells) < width {
		r.warnOnce(r.line, "a row has fewer cells than the header; the last ones are taken as empty")
	}
	var cells [fieldCount][]byte
	for field, i := range r.columns {
		if i >= 0 && i < len(r.cells) {
			cells[field] = r.cells[i]
		}
		if cell := cells[field]; len(cell) > 0 && cell[0] == '\'' && needsGuard(cell) {
			cells[field] = cell[1:]
		}
	}
	row = Row{Key: client.K(string(cells[fieldPrimary]), string(cells[fieldSecondary])), Value: bytes.Clone(cells[fieldValue]), Line: r.line}
	for _, part := range []string{row.Key.Primary, row.Key.Secondary} {
		if strings.TrimSpace(part) != part {
			r.warnOnce(r.line, "a key starts or ends with white space, which is kept")
		}
	}
	if row.ExpiresAt, err = parseExpiry(string(cells[fieldExpiresAt]), r.Zone); err != nil {
		return row, row.reject(err)
	}
	return row, nil
}

// needsGuard reports whether an exported cell gets a leading apostrophe, which makes it text in a spreadsheet. That covers
// formulas, even after characters that a spreadsheet may strip, and cells that only look guarded, so that import can always
// remove exactly one apostrophe. It also covers blank cells, whose row import might skip.
func needsGuard(cell []byte) bool {
	cell = bytes.TrimLeft(cell, "'")
	rest := bytes.TrimLeftFunc(cell, func(r rune) bool { return unicode.IsSpace(r) || unicode.In(r, unicode.Cc, unicode.Cf) })
	first, _ := utf8.DecodeRune(rest)
	return len(cell) > 0 && (len(rest) == 0 || cell[0] == '\t' || cell[0] == '\r' || strings.ContainsRune("=+-@＝＋－＠", first))
}

// signedNumber matches the cells that start like a formula but are only a number, with either decimal separator. They are
// exported without a guard. Import still removes one, because release 0.2.0 guards them.
var signedNumber = regexp.MustCompile(`^[+-](\d+|\d*[.,]\d+|\d{1,3}(,\d{2,3})+(\.\d+)?|\d{1,3}(\.\d{3})+(,\d+)?)([eE][+-]?\d+)?$`)

// appendCSV appends a line with the cells of an item.
func appendCSV(b []byte, item client.Item, delimiter byte) ([]byte, error) {
	for _, cell := range [][]byte{[]byte(item.Key.Primary), []byte(item.Key.Secondary), item.Value} {
		if !utf8.Valid(cell) {
			return nil, fmt.Errorf("key %s %s or its value is binary, which CSV cannot represent; use --format jsonl",
				keytext.Word(item.Key.Primary), keytext.Word(item.Key.Secondary))
		}
		guard := needsGuard(cell) && !signedNumber.Match(cell)
		quote := guard || bytes.ContainsAny(cell, "\",;\t|\r\n") || len(bytes.TrimSpace(cell)) < len(cell)
		if quote {
			b, cell = append(b, '"'), bytes.ReplaceAll(cell, []byte(`"`), []byte(`""`))
		}
		if guard {
			b = append(b, '\'')
		}
		if b = append(b, cell...); quote {
			b = append(b, '"')
		}
		b = append(b, delimiter)
	}
	return append(appendExpiry(b, item), '\n'), nil
}
