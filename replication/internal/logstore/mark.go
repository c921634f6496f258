package logstore

import (
	"cmp"
	"encoding/binary"
	"errors"

	"github.com/cockroachdb/pebble/v2"

	"github.com/distributedcache/cache/internal/diskio"
)

// markRecord is the stored form of the log's mark: an increasing number that the owner also stores elsewhere. If the log has a
// lower mark than the owner remembers, it was replaced by an older copy.
type markRecord uint64

const markBytes = 8

// Marshal implements raftpb.Marshaler.
func (m *markRecord) Marshal() ([]byte, error) {
	return binary.BigEndian.AppendUint64(nil, uint64(*m)), nil
}

// MarshalTo implements raftpb.Marshaler.
func (m *markRecord) MarshalTo(buf []byte) (int, error) {
	return binary.Encode(buf, binary.BigEndian, uint64(*m))
}

// Unmarshal implements raftpb.Unmarshaler.
func (m *markRecord) Unmarshal(buf []byte) error {
	if len(buf) != markBytes {
		return errors.New("the log mark has the wrong length")
	}
	*m = markRecord(binary.BigEndian.Uint64(buf))
	return nil
}

// SetMark makes a mark durable, together with all earlier writes. Unlike the methods that dragonboat calls, it returns an error if
// the store has failed.
func (s *Store) SetMark(mark uint64) error {
	value, err := encodeRecord((*markRecord)(&mark))
	if err != nil {
		return err
	}
	err = s.do("mark the raft log", func() error {
		return s.write(true, func(b *pebble.Batch) error { return b.Set([]byte{kindMark}, value, nil) })
	})
	return cmp.Or(err, s.fence.Err())
}

// MarkAtOpen returns the mark that the log had when it was opened; 0 if it had none.
func (s *Store) MarkAtOpen() uint64 { return s.markAtOpen }

// Mark returns the mark of the log; 0 if it has none.
func (r *Offline) Mark() (uint64, error) { return r.s.readMark() }

func (s *Store) readMark() (mark uint64, err error) {
	_, err = s.get([]byte{kindMark}, (*markRecord)(&mark))
	return mark, diskio.Typed("read the mark of the raft log", err)
}
