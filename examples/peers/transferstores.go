package main

import (
	"context"
	"database/sql"
	"errors"
	"strconv"

	"github.com/dgraph-io/badger/v4"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/distributedcache/cache"
)

// transfersOf returns the fastest serializable way of a store to make a transfer.
func transfersOf(store cache.Store) transferFunc {
	switch store := store.(type) {
	case *etcdNode:
		return store.transfer
	case *badgerStore:
		group := &groupCommit[transfer]{commit: store.commitTransfers}
		return func(_ context.Context, t transfer) error { return group.join(t) }
	}
	return func(ctx context.Context, t transfer) error {
		_, err := store.Update(ctx, func(tx *cache.Tx) error {
			get := func(key cache.Key) ([]byte, error) {
				item, err := tx.Get(key)
				return item.Value, err
			}
			return t.apply(get, func(key cache.Key, value []byte) error { return tx.Put(key, value) })
		}, cache.WithRequestID(cache.NewRequestID()))
		return err
	}
}

// apply makes a transfer with the calls of a transaction.
func (t transfer) apply(get func(cache.Key) ([]byte, error), put func(cache.Key, []byte) error) error {
	add := func(key cache.Key, delta int64) error {
		value, err := get(key)
		if err != nil {
			return err
		}
		balance, err := strconv.ParseInt(string(value), 10, 64)
		if err != nil {
			return err
		}
		return put(key, strconv.AppendInt(nil, balance+delta, 10))
	}
	return errors.Join(add(accountKey(t.from), -transferAmount), add(accountKey(t.to), transferAmount), put(t.journalKey(), []byte(t.text())))
}

func (n *etcdNode) transfer(ctx context.Context, t transfer) error {
	_, err := concurrency.NewSTM(n.client, func(tx concurrency.STM) error {
		get := func(key cache.Key) ([]byte, error) { return []byte(tx.Get(etcdKey(key))), nil }
		return t.apply(get, func(key cache.Key, value []byte) error {
			tx.Put(etcdKey(key), string(value))
			return nil
		})
	}, concurrency.WithAbortContext(ctx), concurrency.WithPrefetch(etcdKey(accountKey(t.from)), etcdKey(accountKey(t.to))))
	return err
}

func (s *badgerStore) commitTransfers(transfers []transfer) error {
	return s.db.Update(func(tx *badger.Txn) error {
		get := func(key cache.Key) ([]byte, error) {
			item, err := tx.Get(flatKey(key))
			if err != nil {
				return nil, err
			}
			return item.ValueCopy(nil)
		}
		for _, t := range transfers {
			if err := t.apply(get, func(key cache.Key, value []byte) error { return tx.Set(flatKey(key), value) }); err != nil {
				return err
			}
		}
		return nil
	})
}

// sqliteTransfers opens the accounts in SQLite, which changes a balance in one statement.
func sqliteTransfers(db *sql.DB, accounts int) (transferFunc, error) {
	_, createErr := db.Exec(`CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER);
		CREATE TABLE journal (id TEXT PRIMARY KEY, text TEXT) WITHOUT ROWID`)
	_, fillErr := db.Exec(`WITH RECURSIVE ids(id) AS (SELECT 0 UNION ALL SELECT id + 1 FROM ids LIMIT ?)
		INSERT INTO accounts SELECT id, ? FROM ids`, accounts, int64(openingBalance))
	add, addErr := db.Prepare("UPDATE accounts SET balance = balance + ? WHERE id = ?")
	insert, insertErr := db.Prepare("INSERT INTO journal VALUES (?, ?)")
	group := &groupCommit[transfer]{commit: func(transfers []transfer) error {
		tx, err := db.Begin()
		if err != nil {
			return err
		}
		add, insert := tx.Stmt(add), tx.Stmt(insert)
		for _, t := range transfers {
			_, fromErr := add.Exec(-transferAmount, t.from)
			_, toErr := add.Exec(transferAmount, t.to)
			_, entryErr := insert.Exec(paymentID(t.entry), t.text())
			if err := errors.Join(fromErr, toErr, entryErr); err != nil {
				return errors.Join(err, tx.Rollback())
			}
		}
		return tx.Commit()
	}}
	return func(_ context.Context, t transfer) error { return group.join(t) }, errors.Join(createErr, fillErr, addErr, insertErr)
}
