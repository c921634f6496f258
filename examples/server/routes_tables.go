package main

import (
	"context"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/keytext"
)

// listTables answers GET /api/storage/tables. A prefix may have any bytes, so it gets the text form that cachectl accepts.
func listTables(a admin, ctx context.Context) ([]cache.TableInfo, error) {
	tables, err := a.Tables(ctx)
	for i := range tables {
		tables[i].PrimaryPrefix = keytext.Format(tables[i].PrimaryPrefix)
		tables[i].SecondaryPrefix = keytext.Format(tables[i].SecondaryPrefix)
	}
	return tables, err
}
