package harness

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache"
)

// rawWrite stores a row without its table, or changes its expiry. The cache may refuse it. If it does not, the comparisons with
// the model show whether an index that calls itself ready has missed it.
type rawWrite func(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error

func encodeTicket(row ticket) []byte {
	data, err := cache.StrictJSON[ticket]().Encode(row)
	if err != nil {
		panic(err)
	}
	return data
}

// rawWriteInUpdate returns a rawWrite that runs in a transaction.
func rawWriteInUpdate(write func(tx *cache.Tx, table *cache.IndexedTable[ticket], key cache.Key, row ticket) error) rawWrite {
	return func(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error {
		_, err := p.cache.Update(ctx, func(tx *cache.Tx) error { return write(tx, p.new.In(tx), key, row) })
		return err
	}
}

// rawWrites returns the ways to bypass a table. Those of the HTTP API, the Redis port and cachectl come down to these calls, and
// TestTablesAreGuardedThroughEveryInterface in internal/programs/server makes them with real programs.
func rawWrites() []rawWrite {
	return []rawWrite{
		func(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error {
			_, err := p.cache.Put(ctx, key, encodeTicket(row), cache.WithRequestID(cache.NewRequestID()))
			return err
		},
		func(ctx context.Context, p *ticketPrograms, key cache.Key, _ ticket) error {
			_, err := p.cache.Touch(ctx, key, cache.TTL(time.Minute))
			return err
		},
		func(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error {
			_, err := cache.NewTable(p.cache, cache.StrictJSON[ticket]()).Put(ctx, key, row)
			return err
		},
		func(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error {
			ops := []cache.Op{cache.PutOp(cache.K(ticketPrefix+"a0", "note"), nil), cache.PutOp(key, encodeTicket(row))}
			_, err := p.cache.MultiPut(ctx, ops, cache.WithRequestID(cache.NewRequestID()))
			return err
		},
		loadTicket,
		rawWriteInUpdate(func(tx *cache.Tx, _ *cache.IndexedTable[ticket], key cache.Key, row ticket) error {
			return errors.Join(tx.Delete(key), tx.Add(key, 1), tx.Put(key, encodeTicket(row)))
		}),
		rawWriteInUpdate(func(tx *cache.Tx, table *cache.IndexedTable[ticket], key cache.Key, row ticket) error {
			if err := tx.Put(key, encodeTicket(row)); err != nil {
				return err
			}
			_, err := table.Put(tx.Context(), key, row) // which finds no entry to change
			return err
		}),
		rawWriteInUpdate(func(tx *cache.Tx, table *cache.IndexedTable[ticket], key cache.Key, row ticket) error {
			if _, err := table.Put(tx.Context(), key, row, cache.TTL(time.Second)); err != nil {
				return err
			}
			return tx.Touch(key, cache.TTL(time.Minute))
		}),
	}
}

func loadTicket(ctx context.Context, p *ticketPrograms, key cache.Key, row ticket) error {
	load := func(context.Context, cache.Key) ([]byte, error) { return encodeTicket(row), nil }
	_, err := cache.NewLoader(p.cache, load, cache.LoaderOptions{}).Get(ctx, key)
	return err
}

// writeRaw makes one of rawWrites.
func (k *tableChecker) writeRaw(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	row := ticket{Serial: k.serials.Add(1)}
	changeTicket(rng, &row)
	err := oneOf(rng, rawWrites()...)(ctx, p, someTicketKey(rng), row)
	if errors.Is(err, cache.ErrSchemaMismatch) {
		k.refused.Store(row.Serial, true)
		k.saw("raw write refused")
		return nil
	}
	if errors.Is(err, cache.ErrDuplicate) { // from a write of the table in the same transaction
		k.refused.Store(row.Serial, true)
		return nil
	}
	return err
}

// importRows suspends the indexes, writes rows in a batch, and mostly builds the indexes again.
func (k *tableChecker) importRows(ctx context.Context, rng *rand.Rand, p *ticketPrograms) error {
	if err := p.cache.Admin().SuspendIndexes(ctx, "tickets"); err != nil {
		return err
	}
	rows := map[cache.Key]ticket{}
	for range 8 {
		row := ticket{Serial: k.serials.Add(1)}
		changeTicket(rng, &row)
		rows[someTicketKey(rng)] = row
	}
	var ops []cache.Op
	for key, row := range rows {
		ops = append(ops, cache.PutOp(key, encodeTicket(row)))
	}
	if _, err := p.cache.MultiPut(ctx, ops); err != nil {
		return err
	}
	k.saw("rows imported")
	if rng.IntN(4) == 0 {
		return nil
	}
	return k.buildAndRepair(ctx, p)
}
