package indexes

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// The calls of this file need no schema, so an operator can make them. They select a table by its name, or by its prefixes in
// the form of base.Key.String, since several tables can have one name.

// maxSuggestedTables bounds the tables that the error of an ambiguous name lists.
const maxSuggestedTables = 5

// Suspend lifts the guard of a table, and deletes the entries of its indexes until their next build.
func Suspend(ctx context.Context, store Store, table string) error {
	found, err := findTable(ctx, store, table)
	if err != nil {
		return err
	}
	return found.suspend(ctx, store, found.name())
}

// DropIndex is Table.Drop.
func DropIndex(ctx context.Context, store Store, table, index string) error {
	found, err := findTable(ctx, store, table)
	if err != nil {
		return err
	}
	return found.dropIndex(ctx, store, found.name(), index)
}

// DropTable is Table.DropAll.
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
