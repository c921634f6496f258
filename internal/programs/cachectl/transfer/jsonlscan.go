package transfer

// jsonlSplitter splits JSON Lines at LF, CRLF and a lone CR. Between the tokens of an object, a lone CR is white space, as JSON defines.
type jsonlSplitter struct {
	scanned  int // bytes of the current line
	depth    int // open objects and arrays
	inString bool
	escaped  bool // the previous byte was a backslash in a string
	previous byte // the last one outside of strings, except white space
}

// split is a bufio.SplitFunc. A token includes its line ending.
func (s *jsonlSplitter) split(data []byte, atEOF bool) (advance int, token []byte, _ error) {
	for ; s.scanned < len(data); s.scanned++ {
		c, rest := data[s.scanned], data[s.scanned+1:]
		if c == '\r' && len(rest) == 0 && !atEOF {
			return 0, nil, nil // LF may follow
		}
		loneCR := c == '\r' && (len(rest) == 0 || rest[0] != '\n')
		endsLine := c == '\n' || (loneCR && !s.betweenTokens())
		if endsLine {
			return s.endLine(data[:s.scanned+1])
		}
		s.note(c)
	}
	if atEOF && len(data) > 0 {
		return s.endLine(data)
	}
	return 0, nil, nil
}

func (s *jsonlSplitter) endLine(line []byte) (advance int, token []byte, _ error) {
	*s = jsonlSplitter{}
	return len(line), line, nil
}

func (s *jsonlSplitter) betweenTokens() bool { return s.depth > 0 && !s.inString }

// note follows the nesting of a line. It does not validate it.
func (s *jsonlSplitter) note(c byte) {
	switch {
	case s.escaped:
		s.escaped = false
	case s.inString:
		s.escaped, s.inString = c == '\\', c != '"'
	case c > ' ':
		s.noteToken(c)
	}
}

func (s *jsonlSplitter) noteToken(c byte) {
	switch c {
	case '"':
		s.inString = true
	case '{', '[':
		if s.previous != ':' && s.previous != ',' && s.previous != '[' {
			s.depth = 0 // no value can start here, so an object that lacks its end does not take in the rest of the file
		}
		s.depth++
	case '}', ']':
		s.depth--
	}
	s.previous = c
}
