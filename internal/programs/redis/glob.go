package redis

import "github.com/distributedcache/cache/internal/programs/redis/proto"

// maxPatternBytes bounds a glob. Matching takes the product of its length and the subject's.
const maxPatternBytes = 4096

func patternTooLong() proto.Value {
	return proto.Errorf("ERR pattern exceeds the limit of %d bytes", maxPatternBytes)
}

// glob is a Redis pattern: *, ?, [a-z], [^abc] and backslash escapes.
type glob string

// prefix returns the literal text that every match starts with.
func (g glob) prefix() string {
	var literal []byte
	for i := 0; i < len(g) && g[i] != '*' && g[i] != '?' && g[i] != '['; i++ {
		if g[i] == '\\' && i+1 < len(g) {
			i++
		}
		literal = append(literal, g[i])
	}
	return string(literal)
}

// matches backtracks only to the last star, so it is never exponential.
func (g glob) matches(s string) bool {
	var afterStar glob
	var retry string
	for starred := false; ; {
		if g != "" && g[0] == '*' {
			g, afterStar, retry, starred = g[1:], g[1:], s, true
			if g == "" {
				return true
			}
			continue
		}
		if s == "" {
			return g == ""
		}
		if rest, ok := g.step(s[0]); ok {
			g, s = rest, s[1:]
		} else if starred {
			retry = retry[1:]
			g, s = afterStar, retry
		} else {
			return false
		}
	}
}

// step matches the first element of g against c.
func (g glob) step(c byte) (rest glob, ok bool) {
	switch {
	case g == "":
		return "", false
	case g[0] == '\\' && len(g) > 1:
		return g[2:], g[1] == c
	case g[0] != '[':
		return g[1:], g[0] == '?' || g[0] == c
	}
	negated := len(g) > 1 && g[1] == '^'
	if g = g[1:]; negated {
		g = g[1:]
	}
	for g != "" && g[0] != ']' {
		switch {
		case g[0] == '\\' && len(g) > 1:
			g, ok = g[2:], ok || g[1] == c
		case len(g) > 2 && g[1] == '-':
			g, ok = g[3:], ok || min(g[0], g[2]) <= c && c <= max(g[0], g[2])
		default:
			g, ok = g[1:], ok || g[0] == c
		}
	}
	return g[min(len(g), 1):], ok != negated
}
