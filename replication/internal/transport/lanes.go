package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// heavyBytes is the total size of entries from which a batch counts as heavy, because it may delay other messages. Batches
	// grow when the network is the bottleneck.
	heavyBytes = 64 << 10
	// quietPeriod is how long after the last heavy batch all messages return to a single connection, which is cheaper. It is also
	// how long the main connection must stay open to count as stable.
	quietPeriod = 10 * time.Second
	// redialPause is the minimum time between attempts to open the second connection.
	redialPause = time.Second
)

// lanes sends the messages for one peer, over one or two connections. If heartbeats and votes queued behind many entries, they
// would arrive too late: groups would lose their leaders and serve no reads. So while batches are heavy, a backlog sends the
// entries in order on the main connection, and all other messages overtake them on a second, express connection. The methods
// must not be called concurrently.
type lanes struct {
	open   func() (*messageConn, error)
	filter func([]raftpb.Message) []raftpb.Message // returns the messages to send
	cancel context.CancelFunc                      // aborts all dials and closes all connections

	main     *messageConn
	backlog  *backlog // owns main; nil while no batch is heavy
	heavyAt  time.Time
	openings uint32    // main.openings when it was last checked
	brokenAt time.Time // when main was last found to have reconnected while a backlog existed

	express   atomic.Pointer[messageConn] // nil unless it is open
	dialing   atomic.Bool
	dialledAt time.Time
	dialer    sync.WaitGroup
}

// SendMessageBatch implements raftio.IConnection. After an error dragonboat calls Close.
func (l *lanes) SendMessageBatch(batch raftpb.MessageBatch) error {
	batch.Requests = l.filter(batch.Requests)
	if isHeavy(batch.Requests) {
		if l.heavyAt = time.Now(); l.backlog == nil {
			l.openings = l.main.openings.Load()
			l.backlog = startBacklog(l.main, batch)
		}
	} else if l.backlog != nil && time.Since(l.heavyAt) > quietPeriod && !l.dialing.Load() && l.backlog.isEmpty() {
		l.merge()
	}
	if l.backlog == nil {
		return l.main.SendMessageBatch(batch)
	}
	var entries, others []raftpb.Message
	for _, m := range batch.Requests {
		if m.Type == raftpb.Replicate && m.ShardID != catalogShardID {
			entries = append(entries, m)
		} else {
			others = append(others, m)
		}
	}
	if err := l.backlog.add(entries); err != nil {
		return err
	}
	if batch.Requests = others; l.mainIsStable() && l.sendExpress(batch) {
		return nil
	}
	return l.backlog.add(others)
}

// catalogShardID is dragonboat's number for the group of the catalog. Its few entries bypass the backlog, because sessions and
// repairs depend on them.
const catalogShardID = uint64(base.CatalogGroup) + 1

func isHeavy(messages []raftpb.Message) bool {
	bytes := 0
	for i := range messages {
		bytes += commandBytes(messages[i].Entries)
	}
	return bytes >= heavyBytes
}

// mainIsStable reports whether the main connection has stayed open for quietPeriod. On a network that loses large packets, it
// breaks repeatedly. Heartbeats must not use the express connection then, because they would keep a leader in office that
// cannot commit anything.
func (l *lanes) mainIsStable() bool {
	if openings := l.main.openings.Load(); openings != l.openings {
		l.openings, l.brokenAt = openings, time.Now()
	}
	return time.Since(l.brokenAt) > quietPeriod
}

// sendExpress sends a batch on the express connection, and reports whether it succeeded. If that connection is not open, pass
// dials it in the background and does not wait: the peer may refuse new connections, for example because a certificate has
// expired.
func (l *lanes) sendExpress(batch raftpb.MessageBatch) bool {
	if l.dialing.Load() {
		return false
	}
	if c := l.express.Load(); c != nil && (len(batch.Requests) == 0 || c.SendMessageBatch(batch) == nil) {
		return true
	}
	l.closeExpress()
	if time.Since(l.dialledAt) >= redialPause {
		l.dialledAt = time.Now()
		l.dialing.Store(true)
		l.dialer.Go(func() {
			defer l.dialing.Store(false)
			if c, err := l.open(); err == nil {
				l.express.Store(c)
			}
		})
	}
	return false
}

func (l *lanes) closeExpress() {
	if c := l.express.Swap(nil); c != nil {
		c.Close()
	}
}

// merge stops the backlog and closes the express connection, so that all messages use the main connection again.
func (l *lanes) merge() {
	if l.backlog != nil {
		l.backlog.stop()
		l.backlog = nil
	}
	l.dialer.Wait()
	l.closeExpress()
}

// Close implements raftio.IConnection.
func (l *lanes) Close() {
	l.cancel()
	l.merge()
	l.main.Close()
}
