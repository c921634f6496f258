package server

import (
	"bytes"
	"unicode/utf8"

	"github.com/distributedcache/cache/internal/programs/common/compactjson"
)

// readCompact is a shortcut for a batch of at most limit plain puts in the layout of the Go client, such as cachectl
// import sends. It has the effect of strictjson.Decode, or returns false and changes nothing.
func (m *multiPutJSON) readCompact(body []byte, limit int) bool {
	r := compactjson.NewReader(body)
	// strictjson rejects the invalid Unicode that encoding/json replaces, and an escape can hide some.
	if !r.Accept(`{"atomic":true,"ops":[`) || bytes.IndexByte(body, '\\') >= 0 || !utf8.Valid(body) {
		return false
	}
	ops, encoding := make([]opJSON, 0, min(bytes.Count(body, []byte("}")), limit)), "base64"
	for more := true; more && len(ops) < limit; more = r.Accept(",") {
		op := opJSON{Op: "put", Encoding: &encoding}
		r.Expect(`{"op":"put","key":`)
		r.Check(op.Key.SetJoined(r.Text()))
		r.Expect(`,"value":`)
		op.Value = new(string(r.Text()))
		r.Expect(`,"encoding":"base64"`)
		if r.Accept(`,"expires_at":`) {
			op.ExpiresAt = new(string(r.Text()))
		}
		r.Expect("}")
		if ops = append(ops, op); r.Accept("]}") {
			if r.Done() {
				*m = multiPutJSON{Atomic: new(true), Ops: ops}
			}
			return r.Done()
		}
	}
	return false
}
