package audit

import (
	"bytes"
	"encoding/json"
	"time"
)

// line is what Verify reads of a record.
type line struct {
	Seq                         uint64
	Time                        time.Time
	Node, Do, About, Hash, Prev string
	Head                        uint64
}

// parse reads a line; false if it is no record. prev is the text of its last field, the hash of the line before.
func (l *line) parse(text []byte) (prev []byte, ok bool) {
	if prev, ok := l.quick(text); ok {
		return prev, json.Valid(text)
	}
	*l = line{}
	err := json.Unmarshal(text, l)
	return []byte(l.Prev), err == nil
}

// isOwn reports whether a line is the record of a start, a stop or a loss.
func isOwn(text []byte) bool {
	_, rest, _ := bytes.Cut(text, []byte(`,"do":"`))
	do, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(do) == doStart || string(do) == doStop || string(do) == doLost
}

// quick is parse for the lines that a Log writes of calls, which are nearly all. Of these it reads Seq, Time and
// Node. It takes a quarter of the time, but does not notice what is no JSON.
func (l *line) quick(text []byte) (prev []byte, ok bool) {
	const end = len(`,"prev":"`) + 64 + len(`"}`)
	rest, found := bytes.CutPrefix(text, []byte(`{"seq":`))
	if !found || len(rest) < end || bytes.Contains(text, []byte(`,"head":`)) || isOwn(text) {
		return nil, false
	}
	tail := rest[len(rest)-end:]
	if !bytes.HasPrefix(tail, []byte(`,"prev":"`)) || !bytes.HasSuffix(tail, []byte(`"}`)) {
		return nil, false
	}
	l.Seq = 0
	for len(rest) > 0 && '0' <= rest[0] && rest[0] <= '9' && l.Seq < 1<<60 {
		l.Seq = 10*l.Seq + uint64(rest[0]-'0')
		rest = rest[1:]
	}
	rest, found = bytes.CutPrefix(rest, []byte(`,"time":"`))
	at, rest, closed := bytes.Cut(rest, []byte(`","node":"`))
	node, _, ended := bytes.Cut(rest, []byte(`"`))
	if !found || !closed || !ended || bytes.IndexByte(node, '\\') >= 0 || l.Time.UnmarshalText(at) != nil {
		return nil, false
	}
	if string(node) != l.Node { // it is the same in all lines of a file
		l.Node = string(node)
	}
	l.Do, l.About, l.Hash, l.Head = "", "", "", 0
	return tail[len(`,"prev":"`) : end-len(`"}`)], true
}
