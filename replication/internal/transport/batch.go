package transport

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/base/wire"
)

// The payload of a batch:
//
//	format, binary version, deployment, source address, number of messages
//
// and of each message:
//
//	type, flags, To, From, ShardID, Term, LogTerm, LogIndex, Commit, Hint,
//	HintHigh, number of entries if there are any
//
// and of each entry:
//
//	type, Term, Index, Key, ClientID, SeriesID, RespondedTo, Cmd
//
// The format, the types and the flags take one byte each. The numbers of messages and entries take four bytes, so that they
// can be filled in later. All other fields have variable length. Message.Snapshot is not encoded: only InstallSnapshot
// messages have one, and the receiving dragonboat creates those itself from the chunks of a snapshot.
const batchFormat = 1

const (
	flagReject  = 1 << 0
	flagEntries = 1 << 1
)

// Limits on one frame. The writer starts a new frame when it reaches one of them. A decoded message takes about 400 bytes
// and an entry about 80, so decoding a frame needs at most about 16 MiB beyond the frame's own size.
const (
	maxMessages = 1 << 12
	maxEntries  = 1 << 17
)

// Bounds on the size of a message without its entries, and of an entry without its command.
const (
	maxMessageHeadBytes = 2 + 9*binary.MaxVarintLen64 + 4
	maxEntryHeadBytes   = 1 + 7*binary.MaxVarintLen64
	minMessageBytes     = 2 + 9
	minEntryBytes       = 1 + 7
)

// batchWriter encodes batches into frames of at most limit bytes.
type batchWriter struct {
	limit int
	send  func(frame []byte) error

	batch    raftpb.MessageBatch // the header of the current batch, without its Requests
	buf      []byte
	countAt  int // offset of the number of messages
	messages int
	entries  int

	heartbeats map[heartbeatKey]struct{} // those seen in the current batch; see redundantHeartbeats
	skip       []bool
	recent     map[destination]*sentEntries // entries sent last, see sentRecently
}

// destination is a replica that messages are sent to.
type destination struct{ shard, to uint64 }

// sentEntries records the last large message with entries that was sent to a replica. index and term identify the message.
type sentEntries struct {
	index, term uint64
	at          time.Time
	pause       time.Duration // how long after at the same entries may be resent
}

const (
	// minRecentBytes is the size from which the entries of a message are not resent immediately. The pause before a resend
	// doubles from firstResendPause up to maxResendPause.
	minRecentBytes   = 256 << 10
	firstResendPause = 500 * time.Millisecond
	maxResendPause   = 2 * time.Second
)

// sentRecently reports whether a message is large and repeats entries that were sent to the same replica shortly before.
// Such a message is dropped. A follower with a full disk responds to heartbeats but discards entries, and after each
// response the leader would otherwise resend all missing entries.
func (w *batchWriter) sentRecently(m *raftpb.Message, now time.Time) bool {
	if commandBytes(m.Entries) < minRecentBytes {
		return false
	}
	if w.recent == nil {
		w.recent = make(map[destination]*sentEntries)
	}
	at := destination{m.ShardID, m.To}
	last := w.recent[at]
	switch {
	case last == nil || last.index != m.LogIndex || last.term != m.Term:
		w.recent[at] = &sentEntries{m.LogIndex, m.Term, now, firstResendPause}
	case now.Sub(last.at) < last.pause:
		return true
	default:
		last.at, last.pause = now, backoff.Delay(last.pause, maxResendPause, 1)
	}
	return false
}

// restartPauses restarts the resend pauses that a batch started at the time began, once the batch has been sent. On a slow
// network, they would otherwise expire while the batch is still being written.
func (w *batchWriter) restartPauses(began time.Time) {
	for _, last := range w.recent {
		if last.at.Equal(began) {
			last.at = time.Now()
		}
	}
}

func commandBytes(entries []raftpb.Entry) int {
	n := 0
	for i := range entries {
		n += len(entries[i].Cmd)
	}
	return n
}

// write encodes batch into buf and sends it. It returns the buffer, which may
// have grown, and the number of messages that do not fit into any frame.
func (w *batchWriter) write(buf []byte, batch raftpb.MessageBatch) (kept []byte, dropped int, err error) {
	if len(batch.SourceAddress) > maxAddressBytes {
		return buf, 0, fmt.Errorf("source address of %d bytes, at most %d are sent", len(batch.SourceAddress), maxAddressBytes)
	}
	requests := batch.Requests
	batch.Requests = nil
	w.batch, w.buf = batch, buf
	defer func() { w.buf = nil }()
	w.beginFrame()
	skip, now := w.redundantHeartbeats(requests), time.Now()
	if isHeavy(requests) { // only a heavy batch can start a resend pause
		defer w.restartPauses(now)
	}
	for i := range requests {
		if skip[i] || w.sentRecently(&requests[i], now) {
			continue
		}
		fits, err := w.appendMessage(&requests[i])
		if err != nil {
			return w.buf, dropped, err
		}
		if !fits {
			dropped++
		}
	}
	if w.messages == 0 {
		return w.buf, dropped, nil
	}
	return w.buf, dropped, w.flush()
}

// heartbeatKey identifies heartbeats, or heartbeat responses, that have the same content.
type heartbeatKey struct {
	kind                                  raftpb.MessageType
	to, from, shard, term, hint, hintHigh uint64
}

// redundantHeartbeats marks the heartbeats and heartbeat responses that a later message of the batch repeats. Many of them
// queue up for a peer that reads slowly, and after each response a leader would resend all missing entries, which may
// amount to gigabytes.
func (w *batchWriter) redundantHeartbeats(requests []raftpb.Message) []bool {
	w.skip = append(w.skip[:0], make([]bool, len(requests))...)
	clear(w.heartbeats)
	for i := len(requests) - 1; i >= 0; i-- {
		m := &requests[i]
		if m.Type != raftpb.Heartbeat && m.Type != raftpb.HeartbeatResp {
			continue
		}
		if w.heartbeats == nil {
			w.heartbeats = make(map[heartbeatKey]struct{})
		}
		b := heartbeatKey{m.Type, m.To, m.From, m.ShardID, m.Term, m.Hint, m.HintHigh}
		_, w.skip[i] = w.heartbeats[b]
		w.heartbeats[b] = struct{}{}
	}
	return w.skip
}

// beginFrame starts a new frame.
func (w *batchWriter) beginFrame() {
	w.messages, w.entries = 0, 0
	b := append(wire.BeginFrame(poison.Reset(w.buf)), batchFormat)
	b = wire.AppendUvarint(b, uint64(w.batch.BinVer))
	b = wire.AppendUvarint(b, w.batch.DeploymentId)
	b = wire.AppendString(b, w.batch.SourceAddress)
	w.countAt = len(b)
	w.buf = wire.AppendUint32(b, 0)
}

// flush sends the frame.
func (w *batchWriter) flush() error {
	binary.BigEndian.PutUint32(w.buf[w.countAt:], uint32(w.messages))
	if err := wire.FinishFrame(w.buf, frameBatch); err != nil {
		return err
	}
	return w.send(w.buf)
}

// appendMessage appends m, splitting its entries over several frames if necessary, and sends the frames that become full.
// It reports false if m is a local message, or has an entry that does not fit into any frame.
func (w *batchWriter) appendMessage(m *raftpb.Message) (fits bool, err error) {
	if !isRemote(m.Type) {
		return false, nil
	}
	if w.messages > 0 && !w.fits(m.Entries) {
		if err := w.nextFrame(); err != nil {
			return false, err
		}
	}
	head, rest := *m, m.Entries
	for {
		if !w.fits(rest[:min(1, len(rest))]) {
			if w.messages == 0 {
				return false, nil
			}
			if err := w.nextFrame(); err != nil {
				return false, err
			}
			continue
		}
		n := w.appendPart(&head, rest)
		if n == len(rest) {
			return true, nil
		}
		if head.Type == raftpb.Replicate { // the remaining entries follow the last entry that was appended
			head.LogIndex, head.LogTerm = rest[n-1].Index, rest[n-1].Term
		}
		rest = rest[n:]
	}
}

// nextFrame sends the frame and starts another one.
func (w *batchWriter) nextFrame() error {
	if err := w.flush(); err != nil {
		return err
	}
	w.beginFrame()
	return nil
}

// fits reports whether a message with these entries is guaranteed to fit into the current frame.
func (w *batchWriter) fits(entries []raftpb.Entry) bool {
	n := len(w.buf) + maxMessageHeadBytes + len(entries)*maxEntryHeadBytes + commandBytes(entries)
	return n <= w.limit && w.messages < maxMessages && w.entries+len(entries) <= maxEntries
}

// appendPart appends a message with as many of the entries as fit and returns their
// number.
func (w *batchWriter) appendPart(m *raftpb.Message, entries []raftpb.Entry) (n int) {
	w.messages++
	w.buf = appendMessageHead(w.buf, m, len(entries) > 0)
	if len(entries) == 0 {
		return 0
	}
	at := len(w.buf)
	b := wire.AppendUint32(w.buf, 0)
	for n < len(entries) && w.entries < maxEntries && len(b)+maxEntryHeadBytes+len(entries[n].Cmd) <= w.limit {
		b = appendEntry(b, &entries[n])
		w.entries++
		n++
	}
	binary.BigEndian.PutUint32(b[at:], uint32(n))
	w.buf = b
	return n
}

func appendMessageHead(b []byte, m *raftpb.Message, entries bool) []byte {
	var flags byte
	if m.Reject {
		flags |= flagReject
	}
	if entries {
		flags |= flagEntries
	}
	b = append(b, byte(m.Type), flags)
	for _, v := range [...]uint64{m.To, m.From, m.ShardID, m.Term, m.LogTerm, m.LogIndex, m.Commit, m.Hint, m.HintHigh} {
		b = wire.AppendUvarint(b, v)
	}
	return b
}

func appendEntry(b []byte, e *raftpb.Entry) []byte {
	b = append(b, byte(e.Type))
	for _, v := range [...]uint64{e.Term, e.Index, e.Key, e.ClientID, e.SeriesID, e.RespondedTo} {
		b = wire.AppendUvarint(b, v)
	}
	return wire.AppendBytes(b, e.Cmd)
}

// decodeBatch decodes a payload. The batch does not alias it. An error wraps
// wire.ErrMalformed.
func decodeBatch(payload []byte) (raftpb.MessageBatch, error) {
	r := wire.NewReader(payload)
	if format := r.Byte(); format != batchFormat {
		r.Fail("batch format %d, only %d is supported", format, batchFormat)
	}
	var batch raftpb.MessageBatch
	batch.BinVer = uint32(r.Number(math.MaxUint32))
	batch.DeploymentId = r.Uvarint()
	batch.SourceAddress = r.String(maxAddressBytes)
	n := decodeCount(r, maxMessages, minMessageBytes)
	if r.Err() != nil {
		return raftpb.MessageBatch{}, r.Err()
	}
	batch.Requests = make([]raftpb.Message, n)
	budget := maxEntries
	for i := range batch.Requests {
		budget -= decodeMessage(r, &batch.Requests[i], budget)
		if r.Err() != nil {
			return raftpb.MessageBatch{}, r.Err()
		}
	}
	if err := r.Close(); err != nil {
		return raftpb.MessageBatch{}, err
	}
	return batch, nil
}

// decodeCount reads a four-byte count of elements, each of which takes at least minBytes of the remaining input.
func decodeCount(r *wire.Reader, limit, minBytes int) int {
	n := uint64(r.Uint32())
	if n > uint64(limit) || n > uint64(r.Len()/minBytes) {
		r.Fail("count %d is over the limit", n)
		return 0
	}
	return int(n)
}

// decodeMessage decodes one message with at most limit entries, whose number
// it returns.
func decodeMessage(r *wire.Reader, m *raftpb.Message, limit int) int {
	m.Type = raftpb.MessageType(r.Byte())
	flags := r.Byte()
	if flags&^(flagReject|flagEntries) != 0 {
		r.Fail("message flags %#x", flags)
	}
	m.Reject = flags&flagReject != 0
	for _, v := range [...]*uint64{&m.To, &m.From, &m.ShardID, &m.Term, &m.LogTerm, &m.LogIndex, &m.Commit, &m.Hint, &m.HintHigh} {
		*v = r.Uvarint()
	}
	if flags&flagEntries != 0 {
		decodeEntries(r, m, limit)
	}
	if r.Err() == nil {
		if why := invalidReason(m); why != "" {
			r.Fail("%s from replica %d of shard %d: %s", m.Type, m.From, m.ShardID, why)
		}
	}
	return len(m.Entries)
}

// decodeEntries decodes the entries of m. Their commands share one allocation, because they have the same lifetime.
func decodeEntries(r *wire.Reader, m *raftpb.Message, limit int) {
	n := decodeCount(r, limit, minEntryBytes)
	if n == 0 {
		r.Fail("no entries where there should be some")
		return
	}
	m.Entries = make([]raftpb.Entry, n)
	total := 0
	for i := range m.Entries {
		e := &m.Entries[i]
		e.Type = raftpb.EntryType(r.Byte())
		for _, v := range [...]*uint64{&e.Term, &e.Index, &e.Key, &e.ClientID, &e.SeriesID, &e.RespondedTo} {
			*v = r.Uvarint()
		}
		e.Cmd = r.Bytes(wire.MaxFrameBytes)
		total += len(e.Cmd)
	}
	if r.Err() != nil {
		m.Entries = nil
		return
	}
	commands := make([]byte, 0, total)
	for i := range m.Entries {
		e := &m.Entries[i]
		if len(e.Cmd) == 0 {
			e.Cmd = nil
			continue
		}
		start := len(commands)
		commands = append(commands, e.Cmd...)
		e.Cmd = commands[start:len(commands):len(commands)]
	}
}

// isRemote reports whether replicas send messages of this type to one another. All other types are internal to a node. If
// a peer sent one, dragonboat would panic or act on it.
func isRemote(t raftpb.MessageType) bool {
	switch t {
	case raftpb.NoOP, raftpb.Propose, raftpb.Replicate, raftpb.ReplicateResp,
		raftpb.RequestVote, raftpb.RequestVoteResp, raftpb.RequestPreVote, raftpb.RequestPreVoteResp,
		raftpb.Heartbeat, raftpb.HeartbeatResp, raftpb.ReadIndex, raftpb.ReadIndexResp,
		raftpb.Quiesce, raftpb.SnapshotReceived, raftpb.LeaderTransfer, raftpb.TimeoutNow, raftpb.RateLimit:
		return true
	}
	return false
}

// needsTerm reports whether messages of this type must have a term; dragonboat panics without one.
func needsTerm(t raftpb.MessageType) bool {
	switch t {
	case raftpb.Replicate, raftpb.Heartbeat, raftpb.RequestVote, raftpb.RequestPreVote, raftpb.TimeoutNow:
		return true
	}
	return false
}

// invalidReason returns why m is invalid, or "".
func invalidReason(m *raftpb.Message) string {
	switch {
	case !isRemote(m.Type):
		return "not sent between replicas"
	case m.To == 0:
		return "for no replica"
	case m.Term == 0 && needsTerm(m.Type):
		return "of no term"
	case len(m.Entries) > 0 && m.Type != raftpb.Replicate && m.Type != raftpb.Propose:
		return "has entries"
	}
	term := m.LogTerm
	for i := range m.Entries {
		e := &m.Entries[i]
		if e.Type > raftpb.MetadataEntry {
			return fmt.Sprintf("entry of type %d", e.Type)
		}
		if m.Type != raftpb.Replicate {
			continue
		}
		if e.Index != m.LogIndex+uint64(i)+1 || e.Index == 0 {
			return fmt.Sprintf("entry %d is at offset %d after log index %d", e.Index, i+1, m.LogIndex)
		}
		if e.Term < term || e.Term > m.Term {
			return fmt.Sprintf("entry of term %d after %d in term %d", e.Term, term, m.Term)
		}
		term = e.Term
	}
	return ""
}
