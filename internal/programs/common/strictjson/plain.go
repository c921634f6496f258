package strictjson

import (
	"bytes"
	"encoding/json"
	"slices"
)

// plain reports whether data certainly passes the token checks. It is many times faster than a json.Decoder, which then
// runs only to explain a fault or to judge names with escapes.
func plain(data []byte) bool {
	if !json.Valid(data) || bytes.TrimSpace(data)[0] != '{' {
		return false
	}
	var names [maxDepth][][]byte // of each open object
	var last []byte              // the latest string
	depth := 0
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			end := endOfString(data, i)
			last, i = data[i+1:end], end
		case ':':
			seen := names[depth-1]
			if len(seen) == maxFields || slices.ContainsFunc(last, func(c byte) bool { return (c < 'a' || c > 'z') && c != '_' }) ||
				slices.ContainsFunc(seen, func(name []byte) bool { return bytes.Equal(name, last) }) {
				return false
			}
			names[depth-1] = append(seen, last)
		case '{', '[':
			if depth == maxDepth {
				return false
			}
			names[depth] = names[depth][:0]
			depth++
		case '}', ']':
			depth--
		case 'n': // outside strings, only null has this letter
			return false
		}
	}
	return true
}
