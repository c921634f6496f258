package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache"
)

// write is one action of a writer.
func (k *tableChecker) write(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	p := k.programsOn(c)
	switch n := rng.IntN(100); {
	case n < 6:
		return k.bypass(ctx, rng, c)
	case n < 16:
		return k.writeRaw(ctx, rng, p)
	case n < 33:
		return k.writePredicted(ctx, rng, p)
	}
	table, serial := oneOf(rng, p.old, p.new, p.new), k.serials.Add(1)
	err := changeRow(ctx, rng, table, serial)
	switch {
	case err == nil && table == p.old:
		k.saw("old program wrote")
	case errors.Is(err, cache.ErrSchemaMismatch) && table == p.new:
		k.violation("the new program was refused: %v", err)
	case errors.Is(err, cache.ErrSchemaMismatch):
		k.saw("old program refused")
	case errors.Is(err, cache.ErrIndexNotReady):
		k.saw("new value refused")
	case errors.Is(err, cache.ErrDuplicate), errors.Is(err, cache.ErrVersionMismatch), errors.Is(err, cache.ErrNotFound):
	default:
		return err
	}
	if err != nil {
		k.refused.Store(serial, true)
	}
	return nil
}

func someExpiry(rng *rand.Rand) []cache.WriteOption {
	ttl := cache.TTL(upTo(rng, 10*time.Second))
	return oneOf(rng, nil, nil, nil, []cache.WriteOption{ttl}, []cache.WriteOption{cache.KeepTTL()}, []cache.WriteOption{cache.KeepTTL(), ttl})
}

// changeRow puts, updates, touches or deletes a row.
func changeRow(ctx context.Context, rng *rand.Rand, table *cache.IndexedTable[ticket], serial int64) (err error) {
	key := someTicketKey(rng)
	switch n := rng.IntN(10); {
	case n == 0:
		_, err = table.Delete(ctx, key)
	case n == 1:
		_, err = table.Touch(ctx, key, oneOf(rng, nil, []cache.WriteOption{cache.TTL(upTo(rng, 10*time.Second))})...)
	case n < 6:
		row := ticket{Serial: serial}
		changeTicket(rng, &row)
		extra := oneOf(rng, nil, nil, []cache.WriteOption{cache.IfAbsent()}, []cache.WriteOption{cache.WithRequestID(cache.NewRequestID())})
		_, err = table.Put(ctx, key, row, append(someExpiry(rng), extra...)...)
	default:
		_, err = table.Update(ctx, key, func(e *cache.Entry[ticket]) error {
			e.Value.Serial = serial
			changeTicket(rng, &e.Value)
			e.ExpiresAt = oneOf(rng, e.ExpiresAt, e.ExpiresAt, time.Time{}, time.Now().Add(upTo(rng, 10*time.Second)))
			return nil
		}, oneOf(rng, nil, []cache.TxOption{cache.Pipelined()})...)
	}
	return err
}

// bypass deletes rows without the table, or writes a key of another type among them.
func (k *tableChecker) bypass(ctx context.Context, rng *rand.Rand, c *cache.Cache) (err error) {
	key := someTicketKey(rng)
	switch n := rng.IntN(20); {
	case n == 0 && k.alone:
		err = c.DeleteRange(ctx, cache.Range{End: cache.K(ticketPrefix+"a3", "")}) // it spans the entries
	case n < 3:
		err = c.DeleteRange(ctx, cache.PrimaryPrefix(key.Primary[:len(ticketPrefix)+1]+"1"))
	case n < 9:
		err = c.DeleteRange(ctx, cache.Primary(key.Primary))
	case n < 14:
		_, err = c.Delete(ctx, key)
	default:
		_, err = c.Put(ctx, cache.K(key.Primary, "note"), []byte("not JSON"))
	}
	return err
}

// writePredicted puts two rows in one transaction, which it commits even if they are refused.
func (k *tableChecker) writePredicted(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	var f findings
	_, err := p.cache.Update(ctx, func(tx *cache.Tx) error {
		f = nil
		if err := k.putPredicted(&f, rng, tx, p.new.In(tx)); err != nil {
			return err
		}
		return k.putPredicted(&f, rng, tx, p.new.In(tx))
	})
	if err == nil {
		f.report()
	}
	return err
}

// putPredicted requires that a put is refused if the model has a duplicate in a ready index, and only if it has one in some index.
func (k *tableChecker) putPredicted(f *findings, rng *rand.Rand, tx *cache.Tx, table *cache.IndexedTable[ticket]) error {
	key, row := someTicketKey(rng), ticket{Serial: k.serials.Add(1)}
	changeTicket(rng, &row)
	rows, err := k.scan(tx)
	if err != nil {
		return err
	}
	mustRefuse, mayRefuse, allReady := false, false, true
	for _, index := range uniqueTicketIndexes() {
		_, err := table.Lookup(tx.Context(), index, "")
		ready := errors.Is(err, cache.ErrNotFound)
		if !ready && !errors.Is(err, cache.ErrIndexNotReady) {
			return err
		}
		allReady = allReady && ready
		if rows.collides(index, key, row) {
			mayRefuse = true
			mustRefuse = mustRefuse || ready
		}
	}
	_, err = table.Put(tx.Context(), key, row, someExpiry(rng)...)
	switch duplicate := errors.Is(err, cache.ErrDuplicate); {
	case duplicate && !mayRefuse:
		k.suspect(f, "a put is refused although no row has its values: %v", err)
	case duplicate:
		k.note(f, "duplicate refused")
		k.refused.Store(row.Serial, true)
	case errors.Is(err, cache.ErrIndexNotReady) && allReady:
		k.suspect(f, "a put is refused although all unique indexes are ready: %v", err)
	case errors.Is(err, cache.ErrIndexNotReady):
		k.refused.Store(row.Serial, true)
	case err != nil:
		return err
	case mustRefuse:
		k.suspect(f, "a put of row %v is accepted although another row has its value", key)
	}
	return nil
}

// deploy is one action of the only client that builds, repairs, suspends and drops indexes. It often gives up early.
func (k *tableChecker) deploy(ctx context.Context, rng *rand.Rand, c *cache.Cache) error {
	p := k.programsOn(c)
	switch rng.IntN(6) {
	case 0:
		return k.drop(ctx, p, oneOf(rng, "email", "tag"))
	case 1:
		if err := k.drop(ctx, p, "email"); err != nil {
			return err
		}
		return k.drop(ctx, p, "tag")
	case 2, 3:
		return k.buildAndRepair(ctx, p)
	case 4:
		return k.importRows(ctx, rng, p)
	}
	short, cancel := context.WithCancel(ctx)
	defer cancel()
	rows := rng.Int64N(60)
	err := p.new.Build(short, cache.OnIndexProgress(func(done cache.IndexProgress) {
		if done.Rows > rows {
			k.saw("build interrupted")
			cancel()
		}
	}))
	if short.Err() != nil || errors.Is(err, cache.ErrDuplicate) {
		return ctx.Err()
	}
	return err
}

func (k *tableChecker) drop(ctx context.Context, p *ticketPrograms, index string) error {
	err := p.old.Drop(ctx, index)
	if err == nil {
		k.saw("index dropped")
	}
	if errors.Is(err, cache.ErrNotFound) {
		return nil
	}
	return err
}

// buildAndRepair builds all indexes, and deletes the duplicates that stop it. A repair must then find no entry missing.
func (k *tableChecker) buildAndRepair(ctx context.Context, p *ticketPrograms) error {
	for {
		err := p.new.Build(ctx)
		duplicate, stopped := errors.AsType[*cache.DuplicateError](err)
		if err == nil {
			break
		}
		if !stopped {
			return err
		}
		k.saw("build stopped at a duplicate")
		if _, err := p.new.Delete(ctx, duplicate.Key); err != nil {
			return err
		}
	}
	report, err := p.new.Repair(ctx)
	if report.Added > 0 || report.Unindexed > 0 {
		k.violation("a repair after a build finds entries missing: %+v", report)
	}
	if report.Removed > 0 {
		k.saw("stale entries removed")
	}
	if errors.Is(err, cache.ErrDuplicate) || errors.Is(err, cache.ErrIndexNotReady) { // the second after a late drop
		return nil
	}
	return err
}
