package indexes

import (
	"context"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	declarationVersion = 1
	// declarationPrefix starts the secondary of a declaration, and is followed by the name of its index.
	declarationPrefix = "declared/"
	// While a program writes to the table, its node renews the declaration every declarationInterval. It expires after declarationTTL.
	declarationInterval = 10 * time.Minute
	declarationTTL      = time.Hour
	// declarationTimeout bounds how long a write waits for its declaration to be stored. After a failure, the first write after
	// declarationRetry tries again.
	declarationTimeout = time.Second
	declarationRetry   = time.Minute
)

// declaration is a stored notice that a program declares an index that is not in the table's record, because it was never built. It
// lets operators see such indexes. It needs base.Format070.
type declaration struct {
	unique bool
	since  base.Version
}

func (r Rows) declarationKey(index string) base.Key {
	return r.checkpointKey(declarationPrefix + index)
}

func (d declaration) encode() []byte {
	var flags byte
	if d.unique {
		flags = flagUnique
	}
	return wire.AppendUvarint([]byte{declarationVersion, flags}, uint64(d.since))
}

func decodeDeclaration(data []byte) (d declaration, ok bool) {
	in := wire.NewReader(data)
	version := in.Byte()
	d.unique = in.Number(flagUnique) == flagUnique
	d.since = base.Version(in.Number(uint64(base.PendingVersion)))
	return d, in.Close() == nil && version == declarationVersion
}

// storeDeclarations stores or renews a declaration for each index that the program declares and the record lacks, if that is due. It
// uses a separate transaction, so that the declarations neither count toward the limits of the application's transaction nor depend
// on its commit.
func (t *Table[T]) storeDeclarations(tx *Tx, b *binding[T]) {
	k := keeperOf(tx)
	if k == nil || !canGuard(tx) {
		return
	}
	state := k.table(t.Rows)
	for _, index := range b.unlisted {
		if state.takeDueDeclaration(index.Name) && k.declare(tx.Context(), t.declarationKey(index.Name), index.Unique) == nil {
			state.postponeDeclaration(index.Name, declarationInterval)
		}
	}
}

// takeDueDeclaration reports whether the declaration of an index is due. If so, it keeps other callers from storing it for
// declarationRetry.
func (s *tableState) takeDueDeclaration(index string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.nextDeclaration[index]) {
		return false
	}
	if len(s.nextDeclaration) >= maxListed {
		clear(s.nextDeclaration)
	}
	s.nextDeclaration[index] = now.Add(declarationRetry)
	return true
}

func (s *tableState) postponeDeclaration(index string, by time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.nextDeclaration[index] = time.Now().Add(by)
}

// declare stores a declaration. If it renews an existing one, it keeps the original time.
func (k *Keeper) declare(ctx context.Context, key base.Key, unique bool) error {
	ctx, cancel := context.WithTimeout(ctx, declarationTimeout)
	defer cancel()
	return k.store.Update(ctx, func(tx *Tx) error {
		item, err := get(tx, key)
		if err != nil {
			return err
		}
		next := declaration{unique: unique, since: tx.Now()}
		if earlier, ok := decodeDeclaration(item.Value); ok {
			next.since = earlier.since
		}
		return tx.Write(base.Write{Kind: base.WritePut, Key: key, Value: next.encode(), TTL: declarationTTL})
	})
}
