package main

import (
	"context"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"runtime"
	"strings"

	_ "modernc.org/sqlite" // SQLite's C code, translated to Go
)

// sqliteSettings sync the write-ahead log at each commit, and give each connection enough cache for the data.
const sqliteSettings = "?_pragma=journal_mode(WAL)&_pragma=synchronous(FULL)&_pragma=busy_timeout(60000)&_pragma=cache_size(-131072)"

const (
	sqliteColumns = "(id TEXT PRIMARY KEY, ref TEXT, account TEXT, status TEXT, due INTEGER, amount INTEGER, text TEXT) WITHOUT ROWID"
	sqliteSchema  = "CREATE TABLE plain " + sqliteColumns + "; CREATE TABLE payments " + sqliteColumns + `;
		CREATE UNIQUE INDEX by_ref ON payments (ref);
		CREATE INDEX by_due ON payments (status, due);
		CREATE INDEX by_account ON payments (account, due)`
)

// sqlitePayments is the paymentStore of SQLite. That has one writer and syncs each transaction, so the inserts of all clients
// are committed together.
type sqlitePayments struct {
	db *sql.DB

	insertRow      *sql.Stmt
	insertPlainRow *sql.Stmt
	byID           *sql.Stmt
	byIDs          *sql.Stmt
	byRef          *sql.Stmt
	byDue          *sql.Stmt

	inserts groupCommit[sqliteInsert]
}

type sqliteInsert struct {
	statement *sql.Stmt
	row       payment
}

// withSQLite calls use with a new database, and removes it.
func withSQLite(s settings, use func(*sqlitePayments) error) error {
	dir, err := os.MkdirTemp(s.dirs[0], "peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	sqlite, err := openSQLite(dir)
	if err != nil {
		return err
	}
	return errors.Join(use(sqlite), sqlite.db.Close())
}

func openSQLite(dir string) (*sqlitePayments, error) {
	db, err := sql.Open("sqlite", filepath.Join(dir, "payments.db")+sqliteSettings)
	if err != nil {
		return nil, err
	}
	db.SetMaxOpenConns(runtime.GOMAXPROCS(0))
	db.SetMaxIdleConns(runtime.GOMAXPROCS(0))
	_, err = db.Exec(sqliteSchema)
	prepare := func(query string) *sql.Stmt {
		statement, failure := db.Prepare(query)
		err = errors.Join(err, failure)
		return statement
	}
	p := &sqlitePayments{
		db:             db,
		insertRow:      prepare("INSERT INTO payments VALUES (?, ?, ?, ?, ?, ?, ?)"),
		insertPlainRow: prepare("INSERT INTO plain VALUES (?, ?, ?, ?, ?, ?, ?)"),
		byID:           prepare("SELECT * FROM payments WHERE id = ?"),
		byIDs:          prepare("SELECT * FROM payments WHERE id IN (?" + strings.Repeat(", ?", pageRows-1) + ")"),
		byRef:          prepare("SELECT * FROM payments WHERE ref = ?"),
		byDue:          prepare("SELECT * FROM payments WHERE status = 'open' AND due >= ? ORDER BY due LIMIT ?"),
	}
	p.inserts.commit = p.commit
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return p, nil
}

func (p *sqlitePayments) commit(inserts []sqliteInsert) error {
	tx, err := p.db.Begin()
	if err != nil {
		return err
	}
	for _, insert := range inserts {
		r := &insert.row
		if _, err := tx.Stmt(insert.statement).Exec(r.ID, r.Ref, r.Account, r.Status, r.Due, r.Amount, r.Text); err != nil {
			return errors.Join(err, tx.Rollback())
		}
	}
	return tx.Commit()
}

func (p *sqlitePayments) fill(_ context.Context, n int64) error {
	inserts := make([]sqliteInsert, n)
	for i := range n {
		inserts[i] = sqliteInsert{p.insertRow, newPayment(i)}
	}
	if err := p.commit(inserts); err != nil {
		return err
	}
	_, err := p.db.Exec("PRAGMA wal_checkpoint(TRUNCATE)")
	return err
}

func (p *sqlitePayments) insert(_ context.Context, n int64) error {
	return p.inserts.join(sqliteInsert{p.insertRow, newPayment(n)})
}

func (p *sqlitePayments) insertPlain(_ context.Context, n int64) error {
	return p.inserts.join(sqliteInsert{p.insertPlainRow, newPayment(n)})
}

// query reads the rows of a statement. It passes no context, for which the driver would start a goroutine.
func query(statement *sql.Stmt, want int, args ...any) error {
	rows, err := statement.Query(args...)
	if err != nil {
		return err
	}
	defer rows.Close()
	found := 0
	for rows.Next() {
		var r payment
		if err := rows.Scan(&r.ID, &r.Ref, &r.Account, &r.Status, &r.Due, &r.Amount, &r.Text); err != nil {
			return err
		}
		found++
	}
	return wantRows(found, want, rows.Err())
}

func (p *sqlitePayments) lookup(_ context.Context, n int64) error {
	return query(p.byRef, 1, paymentRef(n))
}

func (p *sqlitePayments) get(_ context.Context, n int64) error { return query(p.byID, 1, paymentID(n)) }

func (p *sqlitePayments) page(_ context.Context, first int64) error {
	return query(p.byDue, pageRows, first, pageRows)
}

func (p *sqlitePayments) getPage(_ context.Context, first int64) error {
	ids := make([]any, pageRows)
	for i := range ids {
		ids[i] = paymentID(first + int64(i))
	}
	return query(p.byIDs, pageRows, ids...)
}
