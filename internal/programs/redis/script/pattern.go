package script

import "strings"

const (
	maxCaptures   = 32
	maxMatchDepth = 200

	noMatch = -1
	// Values of capture.end that are not offsets.
	captureOpen     = -1
	capturePosition = -2
)

// matcher matches Lua 5.1 patterns by backtracking. It counts its
// steps, because a short pattern can take exponential time.
type matcher struct {
	m          *machine
	subject    string
	start, end int // of the last match
	captures   []capture
	depth      int
}

type capture struct{ start, end int }

func (x *matcher) fail(message string) { x.m.failCaller("%s", message) }

// search finds the first match at or after from.
func (x *matcher) search(pattern string, from int, anchored bool) bool {
	for x.start = from; x.start <= len(x.subject); x.start++ {
		x.captures, x.depth = x.captures[:0], 0
		if x.end = x.match(pattern, x.start); x.end != noMatch || anchored {
			return x.end != noMatch
		}
	}
	return false
}

// capture returns capture i of the last match. Without captures, capture 0 is the whole match.
func (x *matcher) capture(i int) value {
	if i == 0 && len(x.captures) == 0 {
		return x.subject[x.start:x.end]
	}
	if i >= len(x.captures) {
		x.fail("invalid capture index")
	}
	c := x.captures[i]
	switch c.end {
	case captureOpen:
		x.fail("unfinished capture")
	case capturePosition:
		return float64(c.start + 1)
	}
	return x.subject[c.start:c.end]
}

func (x *matcher) pushCaptures() {
	for i := range max(len(x.captures), 1) {
		x.m.push(x.capture(i))
	}
}

// match returns where a match of pattern that begins at offset at ends, or noMatch.
func (x *matcher) match(pattern string, at int) int {
	if x.depth++; x.depth > maxMatchDepth {
		x.m.refused = true
		x.fail("pattern too complex")
	}
	defer func() { x.depth-- }()
	for x.m.step(1); pattern != "" && at != noMatch; {
		switch {
		case pattern[0] == '(':
			return x.open(pattern[1:], at)
		case pattern[0] == ')':
			return x.close(pattern[1:], at)
		case pattern == "$":
			if at != len(x.subject) {
				return noMatch
			}
			return at
		case len(pattern) > 1 && pattern[0] == '%' && strings.IndexByte("bf0123456789", pattern[1]) >= 0:
			pattern, at = x.special(pattern, at)
			continue
		}
		class, rest := x.splitClass(pattern)
		if rest != "" && strings.IndexByte("?*+-", rest[0]) >= 0 {
			return x.repeat(class, rest[0], rest[1:], at)
		}
		if !x.accepts(class, at) {
			return noMatch
		}
		pattern, at = rest, at+1
	}
	return at
}

func (x *matcher) open(rest string, at int) int {
	if len(x.captures) == maxCaptures {
		x.fail("too many captures")
	}
	c := capture{at, captureOpen}
	if after, ok := strings.CutPrefix(rest, ")"); ok {
		rest, c.end = after, capturePosition
	}
	x.captures = append(x.captures, c)
	end := x.match(rest, at)
	if end == noMatch {
		x.captures = x.captures[:len(x.captures)-1]
	}
	return end
}

func (x *matcher) close(rest string, at int) int {
	for i := len(x.captures) - 1; i >= 0; i-- {
		if x.captures[i].end == captureOpen {
			x.captures[i].end = at
			end := x.match(rest, at)
			if end == noMatch {
				x.captures[i].end = captureOpen
			}
			return end
		}
	}
	x.fail("invalid pattern capture")
	return noMatch
}

// repeat matches class as often as the quantifier allows, followed by rest.
func (x *matcher) repeat(class string, quantifier byte, rest string, at int) int {
	if quantifier == '-' {
		for ; ; at++ {
			if end := x.match(rest, at); end != noMatch || !x.accepts(class, at) {
				return end
			}
		}
	}
	n, least := 0, 0
	for (quantifier != '?' || n == 0) && x.accepts(class, at+n) {
		n++
	}
	if quantifier == '+' {
		least = 1
	}
	for ; n >= least; n-- {
		if end := x.match(rest, at+n); end != noMatch {
			return end
		}
	}
	return noMatch
}

// special matches a balanced pair (%bxy), a frontier (%f[set]) or a back reference (%1).
func (x *matcher) special(pattern string, at int) (rest string, end int) {
	switch pattern[1] {
	case 'b':
		if len(pattern) < 4 {
			x.fail("unbalanced pattern")
		}
		return pattern[4:], x.balanced(pattern[2], pattern[3], at)
	case 'f':
		if !strings.HasPrefix(pattern[2:], "[") {
			x.fail("missing '[' after '%f' in pattern")
		}
		set, rest := x.splitClass(pattern[2:])
		var before, after byte
		if at > 0 {
			before = x.subject[at-1]
		}
		if at < len(x.subject) {
			after = x.subject[at]
		}
		if inSet(set, before) || !inSet(set, after) {
			return rest, noMatch
		}
		return rest, at
	}
	i := int(pattern[1]) - '1'
	if i < 0 || i >= len(x.captures) || x.captures[i].end == captureOpen {
		x.fail("invalid capture index")
	}
	if x.captures[i].end == capturePosition {
		return "", noMatch
	}
	text := x.subject[x.captures[i].start:x.captures[i].end]
	if x.m.step(1); !strings.HasPrefix(x.subject[at:], text) {
		return "", noMatch
	}
	return pattern[2:], at + len(text)
}

func (x *matcher) balanced(open, close byte, at int) int {
	if at == len(x.subject) || x.subject[at] != open {
		return noMatch
	}
	for depth, i := 1, at+1; i < len(x.subject); i++ {
		x.m.step(1)
		if c := x.subject[i]; c == close {
			if depth--; depth == 0 {
				return i + 1
			}
		} else if c == open {
			depth++
		}
	}
	return noMatch
}

// splitClass splits off the first single-character class of pattern.
func (x *matcher) splitClass(pattern string) (class, rest string) {
	n := 1
	switch pattern[0] {
	case '%':
		if n = 2; len(pattern) < 2 {
			x.fail("malformed pattern (ends with '%')")
		}
	case '[':
		if strings.HasPrefix(pattern, "[^") {
			n++
		}
		for first := n; n < len(pattern) && (n == first || pattern[n] != ']'); n++ {
			if pattern[n] == '%' {
				n++
			}
		}
		if n++; n > len(pattern) {
			x.fail("malformed pattern (missing ']')")
		}
	}
	x.m.step(n / 8)
	return pattern[:n], pattern[n:]
}

// accepts reports whether the character at offset at belongs to class.
func (x *matcher) accepts(class string, at int) bool {
	if x.m.step(1 + len(class)/8); at >= len(x.subject) {
		return false
	}
	c := x.subject[at]
	switch class[0] {
	case '.':
		return true
	case '%':
		return inNamedClass(class[1], c)
	case '[':
		return inSet(class, c)
	}
	return class[0] == c
}

// inSet reports whether c belongs to a set in brackets.
func inSet(set string, c byte) bool {
	body, negated := strings.CutPrefix(set[1:len(set)-1], "^")
	for i := 0; i < len(body); i++ {
		found := body[i] == c
		if body[i] == '%' && i+1 < len(body) {
			found, i = inNamedClass(body[i+1], c), i+1
		} else if i+2 < len(body) && body[i+1] == '-' {
			found, i = body[i] <= c && c <= body[i+2], i+2
		}
		if found {
			return !negated
		}
	}
	return negated
}

// inNamedClass reports whether c belongs to a class such as %d. An uppercase name is the complement.
func inNamedClass(name, c byte) bool {
	letter, digit := (c|0x20)-'a' < 26, c-'0' < 10
	var in bool
	switch name | 0x20 {
	case 'a':
		in = letter
	case 'c':
		in = c < ' ' || c == 0x7f
	case 'd':
		in = digit
	case 'l':
		in = c-'a' < 26
	case 'p':
		in = c > ' ' && c < 0x7f && !letter && !digit
	case 's':
		in = c == ' ' || c-'\t' < 5
	case 'u':
		in = c-'A' < 26
	case 'w':
		in = letter || digit
	case 'x':
		in = digit || (c|0x20)-'a' < 6
	case 'z':
		in = c == 0
	default:
		return name == c
	}
	return in == (name >= 'a')
}
