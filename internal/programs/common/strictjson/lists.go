package strictjson

import "bytes"

// longList returns the field name and the length of the first list that has more than limit entries, or 0 if none has. data must
// have passed check, and limit must be positive.
func longList(data []byte, limit int) (name []byte, entries int) {
	if bytes.Count(data, []byte(",")) < limit {
		return nil, 0
	}
	type container struct {
		name    []byte
		entries int
	}
	var open [maxDepth]container
	var text, field []byte // the latest string, and the latest name
	depth := 0
	for i := 0; i < len(data); i++ {
		switch data[i] {
		case '"':
			end := endOfString(data, i)
			text, i = data[i+1:end], end
		case ':':
			field = text
		case '{', '[':
			open[depth] = container{field, 1}
			depth++
		case ',':
			open[depth-1].entries++
		case '}':
			depth--
		case ']':
			depth--
			if list := open[depth]; list.entries > limit {
				return list.name, list.entries
			}
		}
	}
	return nil, 0
}

// endOfString returns the offset of the quote that closes the one at start, in valid JSON.
func endOfString(data []byte, start int) int {
	i := start + 1
	for ; data[i] != '"'; i++ {
		if data[i] == '\\' {
			i++
		}
	}
	return i
}
