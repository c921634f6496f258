package audit

import (
	"bytes"
	"encoding/json"
	"time"
)

// line holds the fields of a record that Verify reads.
type line struct {
	Seq   uint64 // the record's sequence number in its node's log
	Time  time.Time
	Node  string // the node that wrote the record
	Do    string // the kind of record: the audited operation, or an event of the log such as doStart
	About string // details that depend on Do; in a record that attests another node's log, the ID of that node
	Hash  string // the hash of the record that Head refers to
	Prev  string // the hash of the previous line
	Head  uint64 // the sequence number of the last record that this one attests, or that was retired (doRetired)
}

// parse decodes one line of an audit file. ok is false if it is not a record. prev is its last field: the hash of the previous
// line, in hexadecimal.
func (l *line) parse(text []byte) (prev []byte, ok bool) {
	if prev, ok := l.parseFast(text); ok {
		return prev, json.Valid(text)
	}
	*l = line{}
	err := json.Unmarshal(text, l)
	return []byte(l.Prev), err == nil
}

// isLogEvent reports whether a line is a record that a Log writes about itself: that it has started (doStart), has stopped
// (doStop), or could not write some records (doLost).
func isLogEvent(text []byte) bool {
	_, rest, _ := bytes.Cut(text, []byte(`,"do":"`))
	do, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(do) == doStart || string(do) == doStop || string(do) == doLost
}

// parseFast is the fast path of parse, for the records of calls, which make up nearly all lines. It reads only Seq, Time and Node. It
// takes a quarter of the time of json.Unmarshal, but does not detect invalid JSON. ok is false for any other line.
func (l *line) parseFast(text []byte) (prev []byte, ok bool) {
	const end = len(`,"prev":"`) + 64 + len(`"}`)
	rest, found := bytes.CutPrefix(text, []byte(`{"seq":`))
	if !found || len(rest) < end || bytes.Contains(text, []byte(`,"head":`)) || isLogEvent(text) {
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
	if string(node) != l.Node { // avoids an allocation, since all lines of a file have the same node
		l.Node = string(node)
	}
	l.Do, l.About, l.Hash, l.Head = "", "", "", 0
	return tail[len(`,"prev":"`) : end-len(`"}`)], true
}
