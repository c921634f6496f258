package peer

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/mux"
)

// clientChannel is the client's end of a channel. It has one stream for calls, one for long responses, and one for each
// streamed response (see role). All of them are closed together.
type clientChannel struct {
	endpoint *endpoint
	cfg      *Config
	ctx      context.Context
	end      context.CancelCauseFunc // closes all streams
	opened   time.Time

	token                   uint64 // identifies the channel when further streams connect
	maxMessage, maxInFlight int    // the lower of the client's and the server's limits

	// mu protects what follows.
	mu      sync.Mutex
	out     sendQueue
	calls   map[uint64]*call // nil once the channel has ended
	lastID  uint64
	streams int       // number of rolePieces streams in use
	idle    []*stream // rolePieces streams that can be reused
	lastUse time.Time
	renewAt time.Time // when to open a replacement channel
	retired bool      // the channel accepts no new calls
}

// call is one call that waits for its response. The goroutine that removes it
// from clientChannel.calls completes it.
type call struct {
	done  chan struct{} // buffered; receives one value on completion
	long  bool          // the request is longer than dataBytes
	parts assembly      // collects a long response
	reply []byte
	err   error
}

// dial connects to the endpoint.
func dial(ctx context.Context, e *endpoint) (*clientChannel, error) {
	s := &clientChannel{endpoint: e, cfg: &e.pool.cfg, opened: time.Now(), calls: map[uint64]*call{}}
	s.out, s.lastUse, s.renewAt = newSendQueue(&s.mu), s.opened, s.opened.Add(maxConnAge)
	s.ctx, s.end = context.WithCancelCause(e.pool.ctx)
	stop := context.AfterFunc(ctx, func() { s.end(context.Cause(ctx)) })
	calls, err := s.connect(ctx)
	if !stop() {
		err = errors.Join(err, context.Cause(ctx))
	}
	if err != nil {
		s.end(err)
		return nil, err
	}
	e.pool.wg.Go(func() { s.run(calls) }) // safe while the pool closes, because wg also counts the calling goroutine
	return s, nil
}

// connect opens the stream of calls. That takes four round trips.
func (s *clientChannel) connect(ctx context.Context) (*stream, error) {
	calls, err := s.open(ctx, roleCalls)
	if err != nil {
		return nil, err
	}
	message, err := calls.recv()
	if err == nil {
		err = eachFrame(message, s.handleSettings)
	}
	if err == nil && s.token == 0 {
		err = errSettings
	}
	return calls, err
}

// receiveLong opens and reads the stream for long responses. Until it is open, long responses arrive on the stream of calls.
func (s *clientChannel) receiveLong() {
	long, err := s.open(s.ctx, roleLong)
	if err == nil {
		err = receive(long, s.handle)
	}
	s.end(err) // it is unknown which responses were lost
}

// handleSettings processes the server's first frames.
func (s *clientChannel) handleSettings(f frame) error {
	switch {
	case f.kind == frameSettings && f.id > 0 && f.size > 0:
		s.maxMessage = int(min(f.id, uint64(s.cfg.MaxMessageBytes)))
		s.maxInFlight = int(min(f.size, uint64(s.cfg.MaxInFlight)))
	case f.kind == frameChannel && s.maxMessage > 0:
		s.token = f.id
	case f.kind == frameFailure: // see Refuse
		return refusalError(remoteFailure(f.body))
	default:
		return errSettings
	}
	return nil
}

// open opens a stream, which ends with the channel.
func (s *clientChannel) open(ctx context.Context, r role) (*stream, error) {
	conn, err := s.cfg.Network.Dial(ctx, s.endpoint.addr, Kind)
	if err != nil {
		return nil, err
	}
	stream := newStream(conn, s.cfg)
	stream.setRole(r, s.cfg)
	stream.stopClosing = context.AfterFunc(s.ctx, func() { conn.Close() })
	err = stream.sendKind(byte(r), appendHello(wire.BeginFrame(nil), s.token))
	if err != nil {
		stream.close()
	}
	return stream, err
}

// run serves the channel until it ends, and then fails the remaining calls.
func (s *clientChannel) run(calls *stream) {
	var wg sync.WaitGroup
	wg.Go(func() { s.end(receive(calls, s.handle)) })
	wg.Go(s.receiveLong)
	wg.Go(func() { s.end(s.out.send(s.ctx, calls)) })
	wg.Go(s.watch)
	<-s.ctx.Done()
	err := context.Cause(s.ctx)
	s.endpoint.lost(s, err)
	s.mu.Lock()
	left := s.calls
	s.calls = nil
	for id, c := range left {
		c.err = &CallError{Addr: s.endpoint.addr, Sent: s.out.sentLocked(id), Err: err}
	}
	s.out.frames, s.out.long = nil, nil // release the request buffers, which their callers own
	s.mu.Unlock()
	for _, c := range left {
		c.done <- struct{}{}
	}
	wg.Wait()
	if errors.Is(err, wire.ErrMalformed) {
		s.cfg.Logger.Warn("peer sent malformed bytes", "peer", s.endpoint.addr, "error", err)
	}
}

// watch pings the peer every Heartbeat, and retires a channel that is old or unused.
func (s *clientChannel) watch() {
	ticker := time.NewTicker(s.cfg.Heartbeat)
	defer ticker.Stop()
	for {
		select {
		case <-s.ctx.Done():
			return
		case <-ticker.C:
			s.tick(time.Now())
		}
	}
}

// tick sends a ping, closes one surplus idle stream, and retires or replaces the channel if it is too old or unused.
func (s *clientChannel) tick(now time.Time) {
	s.mu.Lock()
	s.out.pushLocked(frame{kind: framePing, id: 1})
	busy := len(s.calls)+s.streams > 0
	if busy {
		s.lastUse = now
	}
	age := now.Sub(s.opened)
	s.retired = s.retired || age >= 2*maxConnAge || now.Sub(s.lastUse) >= s.cfg.IdleTimeout
	if node, _ := mux.SplitTarget(s.endpoint.addr); node == "" && s.cfg.AnyNodeAge > 0 && age >= s.cfg.AnyNodeAge {
		s.retired = true
	}
	end := s.retired && (!busy || age >= 2*maxConnAge && s.streams == 0) // open streams keep the channel: a backup may take hours
	renew := !s.retired && !now.Before(s.renewAt)
	if renew {
		s.renewAt = now.Add(maxConnAge / renewals)
	}
	var spare *stream
	if len(s.idle) > keptStreams {
		spare = s.idle[0]
		s.idle = slices.Delete(s.idle, 0, 1)
	}
	s.mu.Unlock()
	if spare != nil {
		spare.close()
	}
	if end {
		s.end(errRetired)
	} else if renew {
		s.endpoint.renew(s)
	}
}

// keptStreams is how many idle streams a channel keeps open. Each counts against the peer's connection limit.
const keptStreams = 2

// maxConnAge is the age at which a channel is replaced, so that renewed certificates take effect. If no replacement can be opened,
// the old channel accepts calls until it is twice as old. Streamed responses in progress are never interrupted.
const maxConnAge = time.Hour

// renewals is the number of attempts, spread over maxConnAge, to open a replacement for an old channel.
const renewals = 60

// retire makes the channel refuse new calls. The channel closes once its pending calls have finished.
func (s *clientChannel) retire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retired = true
}

// call sends a request and waits for the response. errRetired says that another
// channel has to be used.
func (s *clientChannel) call(ctx context.Context, method uint8, request []byte) ([]byte, error) {
	if len(request) > s.maxMessage {
		return nil, fmt.Errorf("%w: request of %d bytes, the peer accepts %d", base.ErrTooLarge, len(request), s.maxMessage)
	}
	c, _ := s.endpoint.pool.calls.Get().(*call)
	if c == nil {
		c = &call{done: make(chan struct{}, 1)}
	}
	defer func() {
		*c = call{done: c.done}
		s.endpoint.pool.calls.Put(c)
	}()
	c.long = len(request) > dataBytes
	f := frame{kind: frameRequest, method: method, body: request}
	if deadline, ok := ctx.Deadline(); ok {
		f.timeout = timeoutUntil(deadline)
	}
	id, err := s.start(c, f)
	if err != nil {
		return nil, err
	}
	select {
	case <-c.done:
	case <-ctx.Done():
		if sent, ok := s.abandon(id); ok {
			return nil, &CallError{Addr: s.endpoint.addr, Sent: sent, Err: context.Cause(ctx)}
		}
		<-c.done // the response is just being delivered
	}
	return c.reply, c.err
}

func (s *clientChannel) start(c *call, request frame) (id uint64, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retired || s.calls == nil {
		return 0, errRetired
	}
	if len(s.calls) >= s.maxInFlight {
		return 0, errBusy(fmt.Sprintf("%d calls to %s are in flight", len(s.calls), s.endpoint.addr))
	}
	s.lastID++
	request.id = s.lastID
	s.calls[s.lastID] = c
	s.lastUse = time.Now()
	s.out.pushLocked(request)
	return s.lastID, nil
}

// abandon cancels a call. ok is false if the call is already being completed. sent reports whether the peer may still execute it.
func (s *clientChannel) abandon(id uint64) (sent, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.calls[id] == nil {
		return false, false
	}
	delete(s.calls, id)
	sent = s.out.sentLocked(id)
	s.out.withdrawLocked(id)
	return sent, true
}

// handle processes a frame from the server.
func (s *clientChannel) handle(f frame) error {
	if f.kind == framePong {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c := s.calls[f.id]
	complete := true
	var err error
	switch f.kind {
	case frameResponse, frameFailure, framePanicked, frameLongResponse, frameData:
		if f.id > s.out.taken {
			return fmt.Errorf("%w: response to %d, which was not sent", wire.ErrMalformed, f.id)
		}
	default:
		return fmt.Errorf("%w: frame kind %d from a server", wire.ErrMalformed, f.kind)
	}
	if c == nil { // the call was abandoned
		return nil
	}
	switch f.kind {
	case frameResponse:
		c.reply = append(make([]byte, 0, len(f.body)), f.body...)
	case frameFailure:
		c.err = remoteFailure(f.body)
	case framePanicked:
		c.err = &CallError{Addr: s.endpoint.addr, Sent: true, Err: fmt.Errorf("%w: %s", errPanicked, f.body)}
	case frameLongResponse:
		c.parts, err = newAssembly(f.size, s.cfg.MaxMessageBytes)
		return err
	case frameData:
		complete, err = c.parts.add(f.body)
		c.reply = c.parts.data
	}
	if complete {
		delete(s.calls, f.id)
		if c.long && !s.out.sentLocked(f.id) { // the peer refused the request before all of it was sent
			s.out.withdrawLocked(f.id)
		}
		c.done <- struct{}{}
	}
	return err
}

// begin returns an idle or new stream for a streamed response.
func (s *clientChannel) begin(ctx context.Context) (*stream, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.retired || s.calls == nil {
		return nil, errRetired
	}
	if s.streams >= s.cfg.MaxStreams {
		return nil, errBusy(fmt.Sprintf("%d streams from %s are open", s.streams, s.endpoint.addr))
	}
	s.streams++
	if last := len(s.idle) - 1; last >= 0 {
		idle := s.idle[last]
		s.idle = s.idle[:last]
		return idle, nil
	}
	s.mu.Unlock()
	opened, err := s.open(ctx, rolePieces)
	s.mu.Lock()
	if err != nil {
		s.streams--
		return nil, &CallError{Addr: s.endpoint.addr, Err: err}
	}
	return opened, nil
}

// finish releases a stream from begin. The stream is kept for reuse only if its response was read completely.
func (s *clientChannel) finish(used *stream, complete bool) {
	if !complete {
		used.close()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.streams--
	if complete {
		s.idle = append(s.idle, used)
	}
}

// stream sends a request with a streamed response, and calls yield for each piece.
func (s *clientChannel) stream(ctx context.Context, method uint8, request []byte, yield func([]byte) error) error {
	pieces, err := s.begin(ctx)
	if err != nil {
		return err
	}
	complete, stop := false, context.AfterFunc(ctx, pieces.close)
	defer func() { s.finish(pieces, stop() && complete) }()
	var result error
	err = pieces.send(append(append(wire.BeginFrame(nil), streamVersion, method), request...))
	for err == nil {
		var message []byte
		if message, err = pieces.recv(); err != nil {
			break
		}
		if len(message) == 0 {
			return fmt.Errorf("%w: empty message of a stream", wire.ErrMalformed)
		}
		switch body := message[1:]; message[0] {
		case streamPiece:
			if err := yield(body); err != nil {
				return err
			}
		case streamFailure:
			result = remoteFailure(body)
		case streamPanicked:
			result = &CallError{Addr: s.endpoint.addr, Sent: true, Err: errPanicked}
		case streamEnd:
			complete = true
			return result
		default:
			err = fmt.Errorf("%w: kind %d in a stream", wire.ErrMalformed, message[0])
		}
	}
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	} else if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return &CallError{Addr: s.endpoint.addr, Sent: true, Err: err}
}
