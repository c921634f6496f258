package redis

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"net"
	"os"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/internal/programs/common/socket"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// maxRequestBytes bounds one command, a queued transaction, and what a client may send ahead
	// while it reads no replies.
	maxRequestBytes = 64 << 20
	// maxAnonymousBytes bounds a command before authentication and on the Sentinel port.
	maxAnonymousBytes = 16 << 10
	// stallTimeout ends a connection that makes no progress with half a command, with
	// authentication, or with reading replies. Idle connections have no timeout.
	stallTimeout = time.Minute
	// stallDelay is how long a write may block before the server starts reading ahead.
	stallDelay = 20 * time.Millisecond
	// lingerTime is how long a closing connection discards input, see close.
	lingerTime = 200 * time.Millisecond
)

// store is the part of a cache or a session that commands use.
type store interface {
	cache.Store
	Add(ctx context.Context, key cache.Key, delta int64, opts ...cache.WriteOption) (int64, cache.Version, error)
	DeleteRange(ctx context.Context, r cache.Range, opts ...cache.WriteOption) error
	Primaries(ctx context.Context, r cache.Range, opts ...cache.ReadOption) iter.Seq2[string, error]
}

// conn is one client connection. Only its own goroutine uses it, except where a method says otherwise.
type conn struct {
	s       *Server
	nc      net.Conn
	port    port
	id      int64
	opened  time.Time
	refusal string // if set, the only reply that the client gets

	dismissed atomic.Bool             // set by any goroutine, see dismissClients
	listing   atomic.Pointer[listing] // read by any goroutine

	in          proto.Reader
	hasDeadline bool
	out         *[]byte // replies not sent yet; nil if there are none
	stall       *time.Timer
	stallEnded  chan struct{}
	blockable   bool                               // nc calls writeBlocked, so stall need not run before that
	startStall  atomic.Bool                        // the running write is to start stall if it blocks
	endStall    atomic.Pointer[context.CancelFunc] // set by readAhead, or by send if the write ends first
	outbox      *outbox                            // carries all output from the first subscription on
	confirmed   int                                // bytes that went into the outbox without a wait, see setSubscription
	partial     bool                               // only a part of the latest reply has been sent
	broken      bool                               // a write has failed
	quit        bool                               // close after sending out

	connMemory

	db       database
	resp3    bool
	name     string
	store    store          // nil until authenticated
	session  *cache.Session // nil without Options.Auth
	identity string         // connections with the same identity may share a transaction
	caller   string         // connections with the same caller are checked and audited alike

	pending []call // data commands that have arrived, and the replies between them
	multi   *multi // nil outside MULTI
	watched watchSet
	topics  map[topic]bool // subscriptions
	// caughtUp says that awaitMessages has run since the latest input, and since any command that could publish or see a write.
	caughtUp bool

	deadline sharedDeadline // of the transaction that it executes alone
}

func newConn(s *Server, nc net.Conn, p port) *conn {
	if tcp, ok := nc.(*net.TCPConn); ok { // another type may have its own Read and Write
		nc = socket.Wrap(tcp)
	}
	c := &conn{s: s, nc: nc, port: p, id: s.stats.accepted.Add(1), opened: time.Now()}
	if sock, ok := c.transport().(*socket.Conn); ok {
		sock.OnBlocked(c.writeBlocked)
		c.blockable = true
	}
	c.openAccount()
	c.logOut()
	c.updateListing()
	return c
}

// logOut returns to the state before AUTH.
func (c *conn) logOut() {
	c.store, c.session, c.identity, c.in.Limit = c.s.cache, nil, "", maxRequestBytes
	c.caller = ""
	if c.port == sentinelPort {
		c.in.Limit = maxAnonymousBytes
	} else if c.s.opts.Auth {
		c.store, c.in.Limit = nil, maxAnonymousBytes
	}
}

func (c *conn) serve() {
	defer c.close()
	defer c.deadline.release()
	defer func() { // as in net/http, a bug in one command must not take down the node
		if cause := recover(); cause != nil {
			c.logPanic(cause)
		}
	}()
	if secure, ok := c.nc.(*tls.Conn); ok {
		ctx, cancel := c.s.timeout()
		err := secure.HandshakeContext(ctx)
		if cancel(); err != nil {
			c.s.log.Debug("Redis TLS handshake failed", "client", c.nc.RemoteAddr(), "error", err)
			return
		}
	}
	if c.refusal != "" {
		c.fail(c.refusal)
	}
	c.logInWithCertificate()
	for !c.quit && c.read() {
		c.process()
	}
	c.flush()
}

func (c *conn) logPanic(cause any) {
	c.s.log.Error("panic in a Redis command", "cause", cause, "stack", string(debug.Stack()))
}

// process executes all complete commands in the buffer and sends the replies.
func (c *conn) process() {
	for !c.quit && !c.stopping() {
		if len(c.pending) == 0 {
			c.in.Recycle()
		}
		args, err := c.in.Next()
		if err != nil {
			c.fail("ERR " + err.Error())
		}
		if args != nil {
			c.dispatch(args)
			continue
		}
		incomplete := c.in.Buffered()
		c.drain()
		if c.flush(); c.in.Buffered() == incomplete { // else readAhead has read more
			break
		}
	}
	c.drain()
	c.in.Release()
}

// read waits for more input. It reports false if the connection is to be closed.
func (c *conn) read() bool {
	if c.input.Used() > memory.FreeBytes && c.s.opts.Memory.Busy() {
		c.in.Shed()
	}
	if err := c.reserveInput(c.s.ctx); err != nil {
		c.fail(c.s.errorReply(err).Text)
		return false
	}
	owesInput := c.in.Buffered() > 0 || c.store == nil
	switch {
	case owesInput:
		c.hasDeadline = c.nc.SetReadDeadline(time.Now().Add(stallTimeout)) == nil
	case c.input.Used() > memory.FreeBytes:
		c.hasDeadline = c.nc.SetReadDeadline(time.Now().Add(bufferLinger)) == nil
	case c.hasDeadline:
		c.hasDeadline = c.nc.SetReadDeadline(time.Time{}) != nil
	}
	if c.stopping() { // checked after setting the deadline, which could undo interrupt
		return false
	}
	err := c.fill(c.holdsInput())
	if !errors.Is(err, os.ErrDeadlineExceeded) || c.stopping() {
		return err == nil
	}
	if owesInput {
		c.fail(fmt.Sprintf("ERR timeout: no complete command or no AUTH within %v", stallTimeout))
		return false
	}
	c.in.Shed()
	return true
}

// fail sends a last error after the outstanding replies.
func (c *conn) fail(text string) {
	c.drain()
	c.emit(proto.Error(text))
	c.quit = true
}

// emit encodes a reply. Earlier commands must have been answered.
func (c *conn) emit(v proto.Value) {
	if c.quit {
		return
	}
	if v.IsError() {
		c.s.stats.countError(v.Text)
		c.quit = v.Text == errSessionEnded
	}
	c.openOutput()
	*c.out = v.AppendInParts(*c.out, c.resp3, c.sendPart)
	if len(*c.out) >= proto.PartBytes || c.partial {
		c.flush()
	}
}

func (c *conn) openOutput() {
	if c.out == nil {
		if c.out, _ = c.s.buffers.Get().(*[]byte); c.out == nil {
			c.out = new([]byte)
		}
	}
}

// sendPart sends the beginning of a reply, and returns the buffer for the rest.
func (c *conn) sendPart(part []byte) []byte {
	*c.out, c.partial = part, true
	c.send()
	return poison.Reset(part)
}

// flush sends the encoded replies.
func (c *conn) flush() {
	c.updateListing()
	if c.out == nil {
		return
	}
	c.partial = false
	c.send()
	if *c.out = poison.Reset(*c.out); cap(*c.out) <= 4*proto.PartBytes {
		c.s.buffers.Put(c.out)
	}
	c.out = nil
}

// send writes out, and buffers input while that takes long.
func (c *conn) send() {
	if c.broken {
		return
	}
	if c.stall == nil {
		c.stallEnded = make(chan struct{}, 1)
		c.stall = time.AfterFunc(time.Hour, c.readAhead)
		c.stall.Stop()
	}
	if c.blockable && c.outbox == nil {
		c.startStall.Store(true)
	} else {
		c.stall.Reset(stallDelay)
	}
	var err error
	if c.outbox != nil {
		err = c.outbox.send(*c.out, c.partial)
	} else {
		err = c.write(*c.out)
	}
	neverStarted := c.startStall.Swap(false)
	if !neverStarted && !c.stall.Stop() {
		if cancel := c.endStall.Swap(new(context.CancelFunc)); cancel != nil {
			(*cancel)()
		}
		c.interrupt()
		<-c.stallEnded
		c.endStall.Store(nil)
		c.hasDeadline = true // so that read clears it
		_ = c.nc.SetReadDeadline(time.Time{})
		if c.outbox == nil {
			_ = c.nc.SetWriteDeadline(time.Time{})
		}
	}
	c.broken = err != nil
	c.quit = c.quit || c.broken
}

// writeBlocked starts the timer of send. Most writes never block, and a timer for each would cost a system call.
func (c *conn) writeBlocked() {
	if c.startStall.Swap(false) {
		c.stall.Reset(stallDelay)
	}
}

// readAhead buffers input while flush is blocked, and runs on the timer's goroutine. Many clients
// send a whole pipeline before they read a reply, so both sides would wait forever otherwise.
// Commands are not executed meanwhile, which keeps the replies from piling up.
func (c *conn) readAhead() {
	defer func() { c.stallEnded <- struct{}{} }()
	defer c.unsent.Release()
	ctx, cancel := context.WithCancel(c.s.ctx)
	defer cancel()
	if !c.endStall.CompareAndSwap(nil, &cancel) {
		return // the write has ended
	}
	_ = c.nc.SetWriteDeadline(time.Now().Add(stallTimeout))
	err := c.unsent.Await(ctx, c.s.opts.RequestTimeout, cap(*c.out))
	for err == nil && c.in.Buffered() < c.in.Limit {
		if c.in.Allocates() {
			err = c.reserveInput(ctx)
		}
		if err == nil && c.fill(true) != nil {
			return
		}
		_ = c.nc.SetWriteDeadline(time.Now().Add(stallTimeout))
	}
	if ctx.Err() == nil {
		c.s.log.Warn("closing a Redis connection that sends commands but reads no replies", "client", c.nc.RemoteAddr(), "bytes", c.in.Buffered())
		c.disconnect()
	}
}

// interrupt ends a blocked read. Any goroutine may call it.
func (c *conn) interrupt() { _ = c.nc.SetReadDeadline(time.Unix(1, 0)) }

// disconnect closes the connection without blocking. Any goroutine may call it.
func (c *conn) disconnect() { _ = c.transport().Close() } // the Close of TLS would write

// transport returns the connection beneath TLS.
func (c *conn) transport() net.Conn {
	if secure, ok := c.nc.(*tls.Conn); ok {
		return secure.NetConn()
	}
	return c.nc
}

// close releases everything. Closing a socket with unread input resets it, which can destroy
// replies in flight, so input is discarded for a moment first.
func (c *conn) close() {
	c.unsubscribeAll()
	c.endMulti()
	c.in = proto.Reader{}
	c.input.Release()
	if half, ok := c.nc.(interface{ CloseWrite() error }); ok && half.CloseWrite() == nil {
		_ = c.nc.SetReadDeadline(time.Now().Add(lingerTime))
		_, _ = io.Copy(io.Discard, c.nc)
	}
	c.disconnect()
	if c.outbox != nil {
		c.hub().closeOutbox(c.outbox)
	}
	c.closeAccount()
}

// isHTTP reports whether a command is really part of an HTTP request, which a web page can make a browser send.
func isHTTP(name []byte) bool {
	return bytes.EqualFold(name, []byte("post")) || bytes.EqualFold(name, []byte("host:"))
}
