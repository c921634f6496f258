package redis

import (
	"context"
	"time"

	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// bufferLinger is how long an idle connection keeps a buffer that the budget counts.
const bufferLinger = time.Second

// connMemory is what a connection holds of Options.Memory.
type connMemory struct {
	account *memory.Account
	input   memory.Claim // of in
	unsent  memory.Claim // of out, while a write is stalled
	// work is the memory of the commands in progress and of their replies. The goroutine that executes
	// the commands of this connection owns it meanwhile.
	work memory.Claim
	// subscriptions is outside the account, because a subscriber is not late if it sends nothing.
	subscriptions memory.Claim
}

func (c *conn) openAccount() {
	budget := c.s.opts.Memory
	c.account = budget.NewAccount(c.s.opts.RequestTimeout, func() {
		c.disconnect()
		c.s.log.Warn("closing a stalled Redis connection, because other requests need its memory", "client", c.nc.RemoteAddr())
	})
	c.input, c.unsent, c.work = c.account.NewClaim(), c.account.NewClaim(), c.account.NewClaim()
	c.subscriptions = budget.NewClaim()
	c.watched.memory = c.account.NewClaim()
}

func (c *conn) closeAccount() {
	c.work.Release()
	c.account.Close()
}

// withMemory calls attempt, and waits and repeats it if the memory for its work is not available.
func (c *conn) withMemory(attempt func() error) error {
	return c.work.Retry(c.s.ctx, c.s.opts.RequestTimeout, attempt)
}

// reserveInput reserves the memory for the next read, and waits for it if necessary.
func (c *conn) reserveInput(ctx context.Context) error {
	if c.in.Grows() && c.input.SetPart(c.in.Size()) != nil {
		c.in.Economize()
	}
	if c.in.Completes() && c.multi == nil {
		return c.input.Await(ctx, c.s.opts.RequestTimeout, c.in.Size())
	}
	return c.input.AwaitPart(ctx, c.s.opts.RequestTimeout, c.in.Size())
}

// hold reserves more memory for a transaction that is being assembled. It answers the earlier commands before it waits.
func (c *conn) hold(claim *memory.Claim, more int) (refusal proto.Value) {
	total := claim.Used() + more
	if total > maxRequestBytes {
		return proto.Errorf("ERR transaction exceeds the limit of %d MiB", maxRequestBytes>>20)
	}
	if claim.SetPart(total) == nil {
		return refusal
	}
	c.drain()
	c.flush()
	if err := claim.AwaitPart(c.s.ctx, c.s.opts.RequestTimeout, total); err != nil {
		return c.s.errorReply(err)
	}
	return refusal
}

// holdsInput reports whether the budget counts input that only the client can complete.
func (c *conn) holdsInput() bool {
	incomplete := c.in.Buffered() > 0 && c.input.Used() > memory.FreeBytes
	queued := c.multi != nil && c.multi.memory.Used() > memory.FreeBytes
	return incomplete || queued || c.watched.memory.Used() > memory.FreeBytes
}

// fill reads once. If timed, the wait counts as the client's delay.
func (c *conn) fill(timed bool) error {
	c.caughtUp = false
	if !timed {
		return c.in.Fill(c.nc)
	}
	before := c.in.Buffered()
	c.account.BeginTransfer()
	err := c.in.Fill(c.nc)
	c.account.EndTransfer(c.in.Buffered() - before)
	return err
}

// write sends b, which is short enough that its end shows progress. Any goroutine may call it.
func (c *conn) write(b []byte) error {
	if !c.account.Holds() {
		_, err := c.nc.Write(b)
		return err
	}
	c.account.BeginTransfer()
	n, err := c.nc.Write(b)
	c.account.EndTransfer(n)
	return err
}

// inputBytes returns the size of the arguments of calls.
func inputBytes(calls []call) (bytes int) {
	for i := range calls {
		for _, arg := range calls[i].args {
			bytes += len(arg)
		}
		if m := calls[i].multi; m != nil {
			bytes += inputBytes(m.queued)
		}
	}
	return bytes
}
