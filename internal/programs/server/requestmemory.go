package server

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
)

const (
	// jsonCopies is how often a JSON body is in memory: as it arrived, as strings, and as decoded values.
	jsonCopies = 4
	// itemOverhead is the memory of an item in a response besides its key and value.
	itemOverhead = 256
	// writePartBytes is short enough that the end of each write shows the client's progress.
	writePartBytes = 64 << 10
)

// meteredWriter is the http.ResponseWriter of every route. It also holds the request's share of --request-memory-mb.
type meteredWriter struct {
	instruments.StatusWriter
	s           *server
	account     *memory.Account
	memory      memory.Claim
	bodyTimeout time.Duration // for the body to arrive, once there is memory for it

	mu     sync.Mutex // protects closed
	closed bool       // the connection may be serving its next request
}

// meter begins the account of a request. The caller must close the result.
func (s *server) meter(w http.ResponseWriter) *meteredWriter {
	x := &meteredWriter{StatusWriter: instruments.StatusWriter{ResponseWriter: w}, s: s, bodyTimeout: readTimeout}
	x.account = s.memory.NewAccount(s.requestTimeout, x.disconnect)
	x.memory = x.account.NewClaim()
	return x
}

func (x *meteredWriter) close() {
	x.memory.Release()
	x.account.Close()
	x.mu.Lock()
	defer x.mu.Unlock()
	x.closed = true
}

// disconnect makes the transfers of a stalled request fail. Any goroutine may call it.
func (x *meteredWriter) disconnect() {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.closed {
		return
	}
	control, past := http.NewResponseController(x.ResponseWriter), time.Unix(1, 0)
	_ = control.SetReadDeadline(past) // without a connection there is no stalled client
	_ = control.SetWriteDeadline(past)
	x.s.log.Warn("closing a stalled HTTP connection, because other requests need its memory")
}

// Write implements http.ResponseWriter. It reports the client's progress to the budget.
func (x *meteredWriter) Write(b []byte) (written int, _ error) {
	if !x.account.Holds() {
		return x.ResponseWriter.Write(b)
	}
	for part := range slices.Chunk(b, writePartBytes) {
		x.account.BeginTransfer()
		n, err := x.ResponseWriter.Write(part)
		x.account.EndTransfer(n)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

// meteredBody reports the progress of a request body to the budget.
type meteredBody struct {
	body    io.Reader
	account *memory.Account
}

// Read implements io.Reader.
func (b meteredBody) Read(p []byte) (int, error) {
	b.account.BeginTransfer()
	n, err := b.body.Read(p)
	b.account.EndTransfer(n)
	return n, err
}

// reserveBody waits until a request has memory for its body. partial says that the body may need more.
func (x *meteredWriter) reserveBody(r *http.Request, bytes int, partial bool) error {
	set, await := x.memory.Set, x.memory.Await
	if partial {
		set, await = x.memory.SetPart, x.memory.AwaitPart
	}
	if set(bytes) == nil {
		return nil
	}
	err := await(r.Context(), x.s.requestTimeout, bytes)
	x.restartBodyTimeout()
	x.restartWriteTimeout()
	return err
}

// restartBodyTimeout and restartWriteTimeout keep a wait for memory from counting against the client.
func (x *meteredWriter) restartBodyTimeout() {
	_ = http.NewResponseController(x).SetReadDeadline(time.Now().Add(x.bodyTimeout)) // without a connection there is none
}

func (x *meteredWriter) restartWriteTimeout() {
	_ = http.NewResponseController(x).SetWriteDeadline(time.Now().Add(writeTimeout(x.s.requestTimeout)))
}

// readWithin calls read, which adds what it keeps to the claim. If the memory is not available, it waits and calls read again.
// When read fails, it must keep nothing, not even a place among the heavy requests.
func readWithin(w http.ResponseWriter, r *http.Request, read func(*memory.Claim) error) error {
	x, waits := w.(*meteredWriter), false
	err := x.memory.Retry(r.Context(), x.s.requestTimeout, func() error {
		err := read(&x.memory)
		waits = waits || errors.Is(err, memory.ErrFull)
		return err
	})
	if waits {
		x.restartWriteTimeout()
	}
	return err
}

// memory estimates what an item takes until it is sent: itself, and a buffer for its JSON that has grown by doubling.
func (item *itemJSON) memory() int {
	const escapeBytes = len(`\u0000`)
	plain := itemOverhead + 2*len(item.Key)
	encoded := plain
	if item.Value != nil {
		plain += len(*item.Value)
		for _, c := range []byte(*item.Value) {
			if c < ' ' {
				encoded += escapeBytes - 1
			}
			encoded++
		}
	}
	return plain + 2*encoded
}
