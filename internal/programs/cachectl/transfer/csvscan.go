package transfer

import (
	"bufio"
	"bytes"
	"io"
)

// csvScanner splits CSV into records. Unlike encoding/csv, it preserves CRLF inside quoted cells, accepts a lone CR as a
// line ending, and bounds the size of a record.
type csvScanner struct {
	in        *bufio.Reader
	delimiter byte
	trim      bool // spaces around cells are padding
	lines     int  // line endings consumed

	// The current record, valid until the next scan.
	line       int
	text       []byte // all cells, each followed by a separator so that no character spans two cells
	cells      [][]byte
	terminated bool // it ended with a line break
	ends       []int
}

// maxCells is the number of columns in an Excel sheet.
const maxCells = 16384

// scan reads one record. It returns io.EOF if there is none.
func (s *csvScanner) scan() error {
	if _, err := s.in.Peek(1); err != nil {
		return err
	}
	s.line, s.text, s.cells, s.ends = s.lines+1, s.text[:0], s.cells[:0], s.ends[:0]
	for {
		end, err := s.scanCell()
		if err != nil && err != io.EOF {
			return err
		}
		s.ends, s.text = append(s.ends, len(s.text)), append(s.text, 0)
		if len(s.ends) > maxCells {
			return inputErrorf(s.line, "the row has more than %d cells", maxCells)
		}
		if s.terminated = err == nil; err == io.EOF || end != s.delimiter {
			break
		}
	}
	start := 0
	for _, end := range s.ends {
		s.cells, start = append(s.cells, s.text[start:end]), end+1
	}
	return nil
}

// scanCell appends a cell to text and returns the byte that ended it.
func (s *csvScanner) scanCell() (byte, error) {
	c, err := s.in.ReadByte()
	for s.trim && err == nil && c == ' ' {
		c, err = s.in.ReadByte()
	}
	quoted := err == nil && c == '"'
	if quoted {
		c, err = s.scanQuoted()
	}
	start := len(s.text)
	for ; err == nil && c != s.delimiter && c != '\n' && c != '\r'; c, err = s.in.ReadByte() {
		if quoted && (c == ' ' || c == '\t') { // padding; banks add a tab so that Excel keeps the cell as text
			continue
		}
		if quoted {
			return 0, inputErrorf(s.line, `text follows a closing quote; write a quote inside a quoted cell as ""`)
		}
		if s.text = append(s.text, c); len(s.text) > maxRowBytes {
			return 0, &InputError{s.line, errRowTooLong}
		}
	}
	if s.trim {
		s.text = s.text[:start+len(bytes.TrimRight(s.text[start:], " "))]
	}
	if err != nil || c == s.delimiter {
		return c, err
	}
	if s.lines++; c == '\r' {
		var next byte
		if next, err = s.in.ReadByte(); err == nil && next != '\n' {
			err = s.in.UnreadByte()
		}
	}
	return c, err
}

// scanQuoted appends the text up to the closing quote and returns the byte after it.
func (s *csvScanner) scanQuoted() (byte, error) {
	for previous := byte(0); ; {
		c, err := s.in.ReadByte()
		if err == io.EOF {
			return 0, inputErrorf(s.line, "a quoted cell has no closing quote (truncated file?)")
		}
		if err == nil && c == '"' {
			if c, err = s.in.ReadByte(); c != '"' {
				return c, err
			}
		}
		if err != nil {
			return 0, err
		}
		if c == '\r' || c == '\n' && previous != '\r' {
			s.lines++
		}
		if s.text, previous = append(s.text, c), c; len(s.text) > maxRowBytes {
			return 0, &InputError{s.line, errRowTooLong}
		}
	}
}
