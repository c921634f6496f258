package transport

import (
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// AppendDecision appends the response to TxnOutcome: an Answer, followed by the logentry.Verdict if the transaction has one.
// Verdicts belong to transactions with hot keys, and exist only once all nodes understand commands of version 4.
func AppendDecision(buf []byte, d kvfsm.Decision) []byte {
	buf = Answer{OK: d.At != 0, Version: d.At}.Append(buf)
	if d.Verdict != nil {
		buf = d.Verdict.Append(buf)
	}
	return buf
}

// DecodeDecision is the inverse of AppendDecision.
func DecodeDecision(buf []byte) (d kvfsm.Decision, _ error) {
	r, err := openResponse(buf)
	if err != nil {
		return d, err
	}
	committed := readBool(r)
	if d.At = base.Version(r.Uint64()); committed != (d.At != 0) {
		r.Fail("a decision with version %d", d.At)
	}
	if r.Len() > 0 {
		d.Verdict = logentry.ReadVerdict(r)
	}
	return d, closeResponse(r, "decision")
}
