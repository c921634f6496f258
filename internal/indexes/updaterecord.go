package indexes

import (
	"crypto/sha256"
	"fmt"
	"math"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// updateVersion is the first byte of an updateRecord and of each part of a list. Both need base.Format070.
	updateVersion = 1
	// MaxJobBytes bounds the name of a job of UpdateEach.
	MaxJobBytes = 200
	// finishedJobTTL is how long the record of a finished job is kept.
	finishedJobTTL = 7 * 24 * time.Hour
	// A part of a list has up to maxPartRows keys, and ends early at maxPartBytes.
	maxPartRows  = 256
	maxPartBytes = 64 << 10
)

// listID is random, so that concurrent and repeated listings of a job share no keys.
type listID [idBytes]byte

// updateRecord is the stored state of a job of UpdateEach. It is created once the list of rows is complete, and is updated in each
// transaction that changes rows.
type updateRecord struct {
	list     listID
	query    [hashBytes]byte // see hashQuery
	parts    uint64          // the number of parts of the list
	part     uint64          // the next part; equal to parts once all rows are done
	offset   uint64          // the position of the next row in that part
	finished bool            // all rows are done, and all lists are deleted
	progress Progress
}

// hashQuery identifies the index and the range of a job, without storing the range.
func hashQuery(list listID, q *Query) [hashBytes]byte {
	sum := sha256.Sum256([]byte(string(list[:]) + base.Tuple(q.index) + q.describeRanges()))
	return [hashBytes]byte(sum[:])
}

func (r Rows) updateKey(job string) base.Key { return base.K(r.head(kindUpdate), base.Tuple(job)) }

func (r Rows) partKey(job string, list listID, part uint64) base.Key {
	key := r.updateKey(job)
	key.Secondary += base.Tuple(string(list[:]), part)
	return key
}

// listKeys returns the range of all lists of a job.
func (r Rows) listKeys(job string) base.Range {
	key := r.updateKey(job)
	return base.Primary(key.Primary).Prefix(key.Secondary).After(key, false)
}

// encode returns the stored form of the record:
//
//	version u8 | finished u8 | list | query | parts, part, offset, entries, rows, changed: each a uvarint
func (u *updateRecord) encode() []byte {
	buf := []byte{updateVersion, 0}
	if u.finished {
		buf[1] = 1
	}
	buf = append(append(buf, u.list[:]...), u.query[:]...)
	for _, n := range []uint64{u.parts, u.part, u.offset, uint64(u.progress.Entries), uint64(u.progress.Rows), uint64(u.progress.Changed)} {
		buf = wire.AppendUvarint(buf, n)
	}
	return buf
}

func decodeUpdateRecord(data []byte) (u updateRecord, _ error) {
	in := wire.NewReader(data)
	if version := in.Byte(); version != updateVersion {
		in.Fail("version %d", version)
	}
	u.finished = in.Number(1) == 1
	in.Fixed(u.list[:])
	in.Fixed(u.query[:])
	u.parts = in.Number(math.MaxInt64)
	u.part = in.Number(u.parts)
	u.offset = in.Number(maxPartRows - 1)
	for _, count := range []*int64{&u.progress.Entries, &u.progress.Rows, &u.progress.Changed} {
		*count = int64(in.Number(math.MaxInt64))
	}
	return u, in.Close()
}

// encodePart returns the stored form of a part of a list: the version byte, the count, and the results of encodeRow.
func encodePart(rows []string) []byte {
	return wire.AppendList([]byte{updateVersion}, rows, wire.AppendString)
}

func (r Rows) decodePart(data []byte) ([]base.Key, error) {
	in := wire.NewReader(data)
	if version := in.Byte(); version != updateVersion {
		in.Fail("version %d", version)
	}
	rows := wire.ReadList(in, maxPartRows, 1, func(in *wire.Reader) base.Key {
		row, ok := r.decodeRow(in.String(base.MaxSecondaryBytes))
		if !ok {
			in.Fail("a malformed key")
		}
		return row
	})
	return rows, in.Close()
}

func errLostJob(job string, cause error) error {
	return fmt.Errorf("%w: the state of job %q was deleted or overwritten, so it is unknown which rows it has changed: %v", base.ErrCorrupt, job, cause)
}
