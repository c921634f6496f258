package transport

import (
	"context"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// timeoutNowRepeater delivers TimeoutNow messages several times. With TimeoutNow a leader makes the
// transfer target start an election (section 3.10 of Ongaro's thesis). dragonboat ignores it while
// the target has committed entries to apply, which is common under load; the leader then refuses
// proposals for an election timeout. Once the target has started the election its term is higher, and
// further copies have no effect.
type timeoutNowRepeater struct {
	handle func(raftpb.MessageBatch)
	slots  chan struct{} // bounds the batches that are being repeated
	end    func()        // closes ended; may be called more than once
	ended  <-chan struct{}
	tasks  sync.WaitGroup
}

const (
	// maxRepeated bounds the batches that are being repeated; others are delivered once.
	maxRepeated = 256
	// firstRepeat is the pause before the first repetition, and doubles each time. All pauses together are a fraction of the
	// shortest election timeout, after which the leader abandons the transfer.
	firstRepeat = time.Millisecond
	repeats     = 6
)

func newTimeoutNowRepeater(handle func(raftpb.MessageBatch)) *timeoutNowRepeater {
	ctx, cancel := context.WithCancel(context.Background())
	return &timeoutNowRepeater{handle: handle, slots: make(chan struct{}, maxRepeated), end: cancel, ended: ctx.Done()}
}

// observe repeats the TimeoutNow messages of a batch that was delivered.
func (r *timeoutNowRepeater) observe(b raftpb.MessageBatch) {
	var again []raftpb.Message
	for _, m := range b.Requests {
		if m.Type == raftpb.TimeoutNow {
			again = append(again, m)
		}
	}
	if len(again) == 0 {
		return
	}
	select {
	case r.slots <- struct{}{}:
	default:
		return
	}
	b.Requests = again
	r.tasks.Go(func() {
		defer func() { <-r.slots }()
		r.repeat(b)
	})
}

func (r *timeoutNowRepeater) repeat(b raftpb.MessageBatch) {
	for n := range repeats {
		select {
		case <-r.ended:
			return
		case <-time.After(backoff.Delay(firstRepeat, firstRepeat<<repeats, n)):
		}
		r.handle(raftpb.MessageBatch{
			Requests:     append([]raftpb.Message(nil), b.Requests...), // the receiver may keep it
			DeploymentId: b.DeploymentId, SourceAddress: b.SourceAddress, BinVer: b.BinVer,
		})
	}
}

// close stops all repetitions and waits for their goroutines. observe must not be called afterward.
func (r *timeoutNowRepeater) close() {
	r.end()
	r.tasks.Wait()
}
