package peer

import (
	"context"
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// serverChannel is the server's end of a channel.
type serverChannel struct {
	server   *Server
	ctx      context.Context // ends with the channel
	calls    *stream
	handlers sync.WaitGroup
	next     chan *request // hands a request to an idle worker goroutine
	idle     atomic.Int64  // number of idle worker goroutines
	lastID   uint64        // the newest request ID; used only by the receiving goroutine

	// mu protects what follows.
	mu               sync.Mutex
	out              sendQueue
	long             sendQueue // for long responses, once there is a stream for them
	hasLong          bool      // the stream for long responses has connected
	requests         map[uint64]*request
	longRequestBytes int // total announced size of the long requests in flight
}

// request is one request, and the context of its handler. It is in
// serverChannel.requests until it is answered.
type request struct {
	frame
	context.Context
	cancel   context.CancelFunc
	deadline time.Time
	parts    assembly // collects the body of a long request
}

// Deadline implements context.Context. The server needs no timer, because the client cancels the request at the deadline.
func (r *request) Deadline() (time.Time, bool) { return r.deadline, !r.deadline.IsZero() }

// serveCalls serves the stream of calls of a new channel.
func (s *Server) serveCalls(ctx context.Context, calls *stream) error {
	ctx, cancel := context.WithCancel(ctx)
	channel := &serverChannel{server: s, ctx: ctx, calls: calls, next: make(chan *request), requests: map[uint64]*request{}}
	channel.out, channel.long = newSendQueue(&channel.mu), newSendQueue(&channel.mu)
	var token [8]byte
	_, _ = rand.Read(token[:]) // never fails: crypto/rand documents it
	id := binary.BigEndian.Uint64(token[:]) | 1
	s.mu.Lock()
	s.channels[id] = channel
	s.mu.Unlock()
	defer func() {
		cancel()
		calls.close()
		channel.handlers.Wait()
		s.mu.Lock()
		delete(s.channels, id)
		s.mu.Unlock()
	}()
	channel.out.pushLocked(frame{kind: frameSettings, id: uint64(s.cfg.MaxMessageBytes), size: uint64(s.cfg.MaxInFlight)})
	channel.out.pushLocked(frame{kind: frameChannel, id: id})
	channel.handlers.Go(func() {
		_ = channel.out.send(ctx, calls)
		calls.close()
	})
	return receive(calls, channel.handle)
}

// serveLong sends the long responses of a channel.
func (s *Server) serveLong(hello []byte, to *stream) error {
	channel, err := s.channel(hello)
	if err != nil {
		return err
	}
	channel.mu.Lock()
	taken := channel.hasLong
	channel.hasLong = true
	channel.mu.Unlock()
	if taken {
		return fmt.Errorf("%w: channel has a stream for long responses", wire.ErrMalformed)
	}
	defer context.AfterFunc(channel.ctx, to.close)()
	return channel.long.send(channel.ctx, to)
}

// The memory limits of one channel, in multiples of Config.MaxMessageBytes: maxHeldMessages for long requests in flight, and
// maxReplyMessages for queued responses.
const (
	maxHeldMessages  = 4
	maxReplyMessages = 8
)

// handle processes a frame from the client.
func (s *serverChannel) handle(f frame) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if limit := (maxReplyMessages + 1) * s.server.cfg.MaxMessageBytes; s.out.bytes > limit {
		return fmt.Errorf("%w: %d bytes of responses are not read", wire.ErrMalformed, s.out.bytes)
	}
	switch f.kind {
	case frameRequest, frameLongRequest:
		if f.id <= s.lastID {
			return fmt.Errorf("%w: id %d after %d", wire.ErrMalformed, f.id, s.lastID)
		}
		s.lastID = f.id
		return s.admitLocked(f)
	case frameData:
		return s.dataLocked(f)
	case frameCancel:
		if r := s.requests[f.id]; r != nil {
			r.cancel()
			if len(r.parts.data) < r.parts.size { // the rest of the body will never arrive
				s.removeLocked(r)
			}
		}
	case framePing:
		s.out.pushLocked(frame{kind: framePong, id: f.id})
	default:
		return fmt.Errorf("%w: frame kind %d from a client", wire.ErrMalformed, f.kind)
	}
	return nil
}

// admitLocked accepts a request, or refuses it if a limit is reached.
func (s *serverChannel) admitLocked(f frame) (err error) {
	cfg := &s.server.cfg
	r := &request{frame: f}
	if f.kind == frameLongRequest {
		if r.parts, err = newAssembly(f.size, cfg.MaxMessageBytes); err != nil {
			return err
		}
	}
	switch {
	case len(s.requests) >= cfg.MaxInFlight:
		s.refuseLocked(f.id, "too many requests in flight on this connection")
		return nil
	case s.longRequestBytes > 0 && s.longRequestBytes+r.parts.size > maxHeldMessages*cfg.MaxMessageBytes:
		s.refuseLocked(f.id, "too many request bytes in flight on this connection")
		return nil
	case s.out.bytes+s.long.bytes > maxReplyMessages*cfg.MaxMessageBytes:
		s.refuseLocked(f.id, "too many response bytes queued for this connection")
		return nil
	}
	if f.timeout > 0 {
		r.deadline = time.Now().Add(f.timeout)
	}
	r.Context, r.cancel = context.WithCancel(s.ctx)
	s.requests[f.id] = r
	s.longRequestBytes += r.parts.size
	if f.kind == frameRequest {
		r.body = append([]byte(nil), f.body...)
		s.startLocked(r)
	}
	return nil
}

// dataLocked adds a data frame to its long request. It ignores late data for a request that was refused or canceled.
func (s *serverChannel) dataLocked(f frame) error {
	r := s.requests[f.id]
	if r == nil {
		return nil
	}
	complete, err := r.parts.add(f.body)
	if complete {
		r.body = r.parts.data
		s.startLocked(r)
	}
	return err
}

func (s *serverChannel) startLocked(r *request) {
	if s.server.running.Add(1) > int64(s.server.cfg.Concurrency) {
		s.server.running.Add(-1)
		r.cancel()
		s.removeLocked(r)
		s.refuseLocked(r.id, "too many requests in flight")
		return
	}
	select {
	case s.next <- r:
	default:
		s.handlers.Go(func() { s.work(r) })
	}
}

// keepIdle is how many idle worker goroutines a channel keeps. Reusing them avoids growing a new stack, which costs as much as
// the rest of the request handling.
const keepIdle = 64

// work answers r, and then further requests for as long as the goroutine is kept as an idle worker.
func (s *serverChannel) work(r *request) {
	for r != nil {
		s.answer(r)
		r = nil
		if s.idle.Add(1) <= keepIdle {
			select {
			case r = <-s.next:
			case <-s.ctx.Done():
			}
		}
		s.idle.Add(-1)
	}
}

func (s *serverChannel) refuseLocked(id uint64, why string) { s.failLocked(id, errBusy(why)) }

func (s *serverChannel) failLocked(id uint64, err error) {
	s.out.pushLocked(frame{kind: frameFailure, id: id, body: base.AppendError(nil, err)})
}

func (s *serverChannel) removeLocked(r *request) {
	delete(s.requests, r.id)
	s.longRequestBytes -= r.parts.size
}

// answer runs the handler of a request.
func (s *serverChannel) answer(r *request) {
	defer r.cancel()
	var reply []byte
	panicked, err := false, r.Err()
	if err != nil {
		err = fmt.Errorf("%w: %w", base.ErrUnavailable, errExpired)
	} else {
		panicked, err = s.server.guard(func() (err error) {
			reply, err = s.server.handler.Serve(r, r.method, r.body)
			return err
		})
	}
	s.server.running.Add(-1) // before the response, since the caller may send its next request at once
	if limit := s.server.cfg.MaxMessageBytes; err == nil && len(reply) > limit {
		err = fmt.Errorf("%w: response of %d bytes, at most %d are allowed", base.ErrTooLarge, len(reply), limit)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.removeLocked(r)
	switch {
	case panicked:
		s.out.pushLocked(frame{kind: framePanicked, id: r.id})
	case err != nil:
		s.failLocked(r.id, err)
	case len(reply) > dataBytes && s.hasLong:
		s.long.pushLocked(frame{kind: frameResponse, id: r.id, body: reply})
	default:
		s.out.pushLocked(frame{kind: frameResponse, id: r.id, body: reply})
	}
}
