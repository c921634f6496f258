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
	// heavyBytes is the size of the entries in a batch from which on they may hold other messages up. Batches grow while a
	// network is the limit.
	heavyBytes = 64 << 10
	// calmTime is after how long without a heavy batch all messages share one connection again, which costs less.
	calmTime = 10 * time.Second
	// redialPause is between the attempts to open the second connection.
	redialPause = time.Second
)

// lanes sends the messages for one peer. Behind many entries, heartbeats and votes would come too late: groups would lose their
// leaders, and serve no reads. So while batches are heavy, a goroutine sends the entries, in their order, and all other messages
// pass them on a second connection. One goroutine at a time calls the methods.
type lanes struct {
	open   func() (*messageConn, error)
	filter func([]raftpb.Message) []raftpb.Message // returns the messages to send
	cancel context.CancelFunc                      // ends all dials and connections

	main     *messageConn
	backlog  *backlog // owns main; nil while no batch is heavy
	heavyAt  time.Time
	openings uint32    // of main, at the last look
	brokenAt time.Time // when main was last found opened anew beside a backlog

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
	} else if l.backlog != nil && time.Since(l.heavyAt) > calmTime && !l.dialing.Load() && l.backlog.isEmpty() {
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
	if batch.Requests = others; l.carriesEntries() && l.pass(batch) {
		return nil
	}
	return l.backlog.add(others)
}

// catalogShardID is the group of the catalog, as dragonboat numbers it. Sessions and repairs depend on its few entries.
const catalogShardID = uint64(base.CatalogGroup) + 1

func isHeavy(messages []raftpb.Message) bool {
	bytes := 0
	for i := range messages {
		bytes += commandBytes(messages[i].Entries)
	}
	return bytes >= heavyBytes
}

// carriesEntries reports whether the first connection has lasted for a while. Where long packets are lost, it breaks again and again.
// Heartbeats must not pass then: they would keep a leader in office that can decide nothing.
func (l *lanes) carriesEntries() bool {
	if openings := l.main.openings.Load(); openings != l.openings {
		l.openings, l.brokenAt = openings, time.Now()
	}
	return time.Since(l.brokenAt) > calmTime
}

// pass sends a batch on the second connection, and reports whether it has. The peer may accept no further connection, as with an
// expired certificate, so nothing waits for that to open.
func (l *lanes) pass(batch raftpb.MessageBatch) bool {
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

// merge goes back to one connection.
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
