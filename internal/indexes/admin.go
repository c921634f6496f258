package indexes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// The functions in this file need no Schema, so that an operator can call them. Their argument table is the table's name or, since
// several tables can have the same name, its prefixes in the form of base.Key.String.

// maxSuggestedTables bounds the tables that the error of an ambiguous name lists.
const maxSuggestedTables = 5

// Suspend lets rows be written without the table, for example by an import. It removes the table's guard and deletes the entries of
// its indexes, which are unusable until their next build.
func Suspend(ctx context.Context, store Store, table string) error {
	found, err := findTable(ctx, store, table)
	if err != nil {
		return err
	}
	return found.suspend(ctx, store, found.name())
}

// DropIndex is like Table.Drop, but needs no Schema.
func DropIndex(ctx context.Context, store Store, table, index string) error {
	found, err := findTable(ctx, store, table)
	if err != nil {
		return err
	}
	return found.dropIndex(ctx, store, found.name(), index)
}

// DropTable is like Table.DropAll, but needs no Schema.
func DropTable(ctx context.Context, store Store, table string) error {
	found, err := findTable(ctx, store, table)
	if err != nil {
		return err
	}
	return found.dropAll(ctx, store, found.name())
}

func (t *storedTable) name() string {
	if t.record == nil {
		return t.selector()
	}
	return t.record.name
}

func (r Rows) selector() string { return base.K(r.PrimaryPrefix, r.SecondaryPrefix).String() }

func findTable(ctx context.Context, store Store, table string) (*storedTable, error) {
	tables, err := store.tables(ctx)
	if err != nil {
		return nil, err
	}
	if at := slices.IndexFunc(tables, func(t storedTable) bool { return t.selector() == table }); at >= 0 {
		return &tables[at], nil
	}
	tables = slices.DeleteFunc(tables, func(t storedTable) bool { return t.name() != table })
	switch len(tables) {
	case 0:
		return nil, fmt.Errorf("%w: there is no indexed table %.300q; \"cachectl tables\" lists them", base.ErrNotFound, table)
	case 1:
		return &tables[0], nil
	}
	var selectors []string
	for _, t := range tables[:min(len(tables), maxSuggestedTables)] {
		selectors = append(selectors, t.selector())
	}
	return nil, fmt.Errorf("%w: %d tables have the name %q; specify one by its prefixes, such as %s",
		base.ErrInvalid, len(tables), table, strings.Join(selectors, " or "))
}
