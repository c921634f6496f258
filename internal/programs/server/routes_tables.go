package server

import (
	"context"
	"net/http"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
)

// tableRoutes returns the handlers for indexed tables, by pattern and method.
func (s *server) tableRoutes() map[string]map[string]handlerFunc {
	return map[string]map[string]handlerFunc{
		"/api/storage/tables":            {http.MethodGet: listOf(s, "tables", listTables)},
		"/api/storage/tables/suspend":    {http.MethodPost: changeBy(s.suspendIndexes)},
		"/api/storage/tables/drop":       {http.MethodPost: changeBy(s.dropTable)},
		"/api/storage/tables/drop-index": {http.MethodPost: changeBy(s.dropIndex)},
	}
}

// listTables answers GET /api/storage/tables. A prefix may have any bytes, so it gets the text form that cachectl accepts.
func listTables(a admin, ctx context.Context) ([]cache.TableInfo, error) {
	tables, err := a.Tables(ctx)
	for i := range tables {
		tables[i].PrimaryPrefix = keytext.Format(tables[i].PrimaryPrefix)
		tables[i].SecondaryPrefix = keytext.Format(tables[i].SecondaryPrefix)
	}
	return tables, err
}

// tableJSON selects a table by its name or its prefixes, as Admin.SuspendIndexes does.
type tableJSON struct {
	Table string `json:"table"`
}

// indexJSON selects an index of a table.
type indexJSON struct {
	Table string `json:"table"`
	Index string `json:"index"`
}

func errNoName(field string) error {
	return invalidf("%q is missing; GET /api/storage/tables lists the names", field)
}

// suspendIndexes answers POST /api/storage/tables/suspend.
func (s *server) suspendIndexes(ctx context.Context, r *http.Request, in *tableJSON) (any, error) {
	if in.Table == "" {
		return nil, errNoName("table")
	}
	return okJSON{true}, s.adminOf(r).SuspendIndexes(ctx, in.Table)
}

// dropTable answers POST /api/storage/tables/drop.
func (s *server) dropTable(ctx context.Context, r *http.Request, in *tableJSON) (any, error) {
	if in.Table == "" {
		return nil, errNoName("table")
	}
	return okJSON{true}, s.adminOf(r).DropTable(ctx, in.Table)
}

// dropIndex answers POST /api/storage/tables/drop-index.
func (s *server) dropIndex(ctx context.Context, r *http.Request, in *indexJSON) (any, error) {
	switch {
	case in.Table == "":
		return nil, errNoName("table")
	case in.Index == "":
		return nil, errNoName("index")
	}
	return okJSON{true}, s.adminOf(r).DropIndex(ctx, in.Table, in.Index)
}
