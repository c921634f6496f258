//go:build linux

package clients

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

var holdTime = flag.Duration("hold", 0, "how long concurrent Redis histories hold their last watches before EXEC")

const (
	// trimTime is enough for each shard to trim its history once.
	trimTime = 12 * time.Second
	// holders is how many watches are held at a time. Every fourth has manyKeys, which widens the ranges that the shards record.
	holders  = 12
	manyKeys = 3000
)

// heldWatch is a WATCH that lasts long. It has a family of its own, in which one other client writes.
type heldWatch struct {
	*historyClient
	family int
	watch  int64
}

// holdWatches has clients watch keys, most of which then come and go. Their families are below -1000*stage. The other watched
// keys are similar to those in stage 0, and unrelated otherwise.
func (h *history) holdWatches(t *testing.T, r *rand.Rand, stage int) (held []heldWatch) {
	for i := range holders {
		w := heldWatch{historyClient: h.connect(t, r, 0), family: -1000*stage - i - 1}
		w.watch = w.nextValue()
		command := w.command(w.family, []string{"WATCH @lock @h @due @jobs"})
		if i%4 == 3 {
			command = append(command, idleKeys(r, stage > 0)...)
		}
		must(t, w.exchange(w.family, []step{{commands: [][]string{command}, watch: w.watch}}))
		held = append(held, w)
		if i%3 == 0 {
			continue
		}
		writer := h.connect(t, r, 1)
		for _, steps := range writer.transient(w.family) {
			must(t, writer.exchange(w.family, steps))
		}
	}
	return held
}

func (h *history) connect(t *testing.T, r *rand.Rand, number int) *historyClient {
	c := &historyClient{history: h, number: number, server: r.IntN(len(h.nodes)), applied: map[int]int{}}
	c.generator = generator{testkit.Fork(r), func() int64 { return h.lastValue.Add(1) }}
	conn, err := c.dial(c.server, number)
	must(t, err)
	c.conn = conn
	t.Cleanup(c.disconnect)
	return c
}

// idleKeys returns keys that nobody writes.
func idleKeys(r *rand.Rand, unrelated bool) []string {
	keys := make([]string, manyKeys)
	for i := range keys {
		keys[i] = fmt.Sprint("k", r.Uint32(), ":idle")
		if unrelated {
			keys[i] = string([]byte{byte(0x80 + r.IntN(0x80))}) + keys[i]
		}
	}
	return keys
}

// end sends a transaction that the watch guards.
func (w heldWatch) end() {
	guarded := w.together(w.family, []string{pick(w.rand, []string{"INCR @n", "GET @n"})})
	guarded.atomic, guarded.watch = "multi", w.watch
	if err := w.exchange(w.family, []step{guarded}); err != nil && !w.faults {
		w.violation("a healthy server failed: %v", err)
	}
}

// The shards trim what predates their ranges, although wide ranges have replaced those of the held watches.
func TestHistoryCheckerFindsATrimmedWrite(t *testing.T) {
	testkit.RowOnly(t)
	defer func(old time.Duration) { *holdTime = old }(*holdTime)
	*holdTime = trimTime
	wantViolation(t, buildFaultyServer(t, root+"/replication/history.go", "m.UnneededTo()", "m.TrimmedTo()"), "is not linearizable")
}
