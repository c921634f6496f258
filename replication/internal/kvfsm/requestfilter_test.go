package kvfsm

import (
	"encoding/binary"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

func numberedID(n int) (id base.RequestID) {
	binary.BigEndian.PutUint64(id[:], uint64(n)+1)
	return id
}

func withID(n int) *logentry.Command {
	c := cmd(1, put("k", "v"))
	c.Request = numberedID(n)
	return c
}

func (b *bench) rememberIDs(from, to int) {
	var cmds []*logentry.Command
	for n := from; n < to; n++ {
		cmds = append(cmds, withID(n))
	}
	b.apply(cmds...)
}

func (b *bench) maintainFilter() (more bool) {
	b.t.Helper()
	more, err := b.m.MaintainRequestFilter()
	if err != nil {
		b.t.Fatal(err)
	}
	return more
}

func (b *bench) filterBytes() (bytes int) {
	for _, generation := range b.m.requests.filter.generations {
		bytes += 32 * len(generation.blocks)
	}
	return bytes
}

// Whatever happens between the steps of its rebuilds, the filter has every ID that the store has.
func TestFilterHasEveryStoredID(t *testing.T) {
	testkit.CITier(t)
	rng, b := testkit.Rand(t), newBench(t)
	next := 0
	for range testkit.Sized(60, 15) {
		count := rng.IntN(1500)
		switch rng.IntN(6) {
		case 0:
			b.reopen()
		case 1: // a rebuild begins while a batch is not applied yet
			batch := b.store.NewBatch()
			for n := next; n < next+count; n++ {
				if err := b.m.Apply(batch, withID(n), new(logentry.Result)); err != nil {
					t.Fatal(err)
				}
			}
			next += count
			b.maintainFilter()
			if err := Save(batch); err != nil {
				t.Fatal(err)
			}
			batch.Release()
		case 2: // a sweep, which is applied or discarded
			batch, index := b.store.NewBatch(), &b.m.requests.indexes[logentry.CallerRequests]
			sweep := &logentry.Command{Stamp: 1, Sweep: logentry.Sweep{RequestsTo: index.first + uint64(count)}}
			err := b.m.Apply(batch, sweep, new(logentry.Result))
			if err == nil && rng.IntN(4) > 0 {
				err = Save(batch)
			}
			if err != nil {
				t.Fatal(err)
			}
			batch.Release()
		default:
			b.rememberIDs(next, next+count)
			next += count
		}
		b.maintainFilter()
		for range 300 {
			id := numberedID(rng.IntN(next + 1))
			if _, stored, _ := Lookup(b.space(), id); stored && !b.m.MayRemember(id) {
				t.Fatalf("the filter lacks %v", id)
			}
		}
	}
}

func TestFilterIsSmallAndPrecise(t *testing.T) {
	testkit.CITier(t)
	const ids = 2*rebuildStepIDs + 100
	b := newBench(t)
	check := func(when string) {
		t.Helper()
		for b.maintainFilter() {
		}
		wrong := 0
		for n := range ids {
			if !b.m.MayRemember(numberedID(n)) {
				t.Fatalf("%s: the filter lacks ID %d", when, n)
			}
			if b.m.MayRemember(numberedID(ids + n)) {
				wrong++
			}
		}
		if bytes := b.filterBytes(); wrong > ids/100 || bytes > 4*ids {
			t.Errorf("%s: %d false positives and %d bytes for %d IDs", when, wrong, bytes, ids)
		}
	}
	b.rememberIDs(0, ids)
	check("after the writes")
	b.reopen()
	if !b.m.MayRemember(numberedID(ids)) {
		t.Error("a filter that is not loaded yet must leave the answer to the store")
	}
	check("after a restart")
	b.apply(&logentry.Command{Stamp: 1, Sweep: logentry.Sweep{RequestsTo: ids}})
	b.maintainFilter() // which waits for the removals to end
	b.maintainFilter()
	if bytes := b.filterBytes(); bytes > 100 {
		t.Errorf("%d bytes after all IDs were forgotten", bytes)
	}
}

// All tests compare the answers of the filter with the store.
func TestFilterThatLacksAnIDIsFound(t *testing.T) {
	b := newBench(t)
	b.rememberIDs(0, 1)
	b.m.requests.filter.reset(true)
	defer func() {
		if recover() == nil {
			t.Error("the retry was taken for a new request")
		}
	}()
	batch := b.store.NewBatch()
	defer batch.Release()
	_ = b.m.Apply(batch, withID(0), new(logentry.Result))
}
