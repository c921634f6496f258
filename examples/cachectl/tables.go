package main

import (
	"context"
	"fmt"
	"net/http"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/keytext"
)

func tablesCommand() command {
	return command{
		name: "tables", run: listTables, suggestFor: []string{"indexes", "index"},
		short:   "List the indexed tables with their indexes",
		details: "Go programs declare these tables, and build, repair and drop their indexes.",
		example: "tables",
	}
}

// listTables prints a line for each index, and one for a table without any.
func listTables(ctx context.Context, c *call, _ []string) error {
	list, _, err := ask[struct {
		Tables []cache.TableInfo `json:"tables"`
	}](ctx, c, http.MethodGet, "/api/storage/tables", nil)
	if err != nil {
		return err
	}
	if len(list.Tables) == 0 {
		return c.say(list, "no indexed tables\n")
	}
	return c.table(list, []string{"TABLE", "PRIMARY PREFIX", "SECONDARY PREFIX", "INDEX", "KIND", "STATE"}, func(row func(...any)) {
		for _, t := range list.Tables {
			primary, secondary := keytext.Quote(t.PrimaryPrefix), keytext.Quote(t.SecondaryPrefix)
			switch {
			case t.Error != "":
				row("?", primary, secondary, "-", "-", t.Error)
			case len(t.Indexes) == 0:
				row(t.Name, primary, secondary, "-", "-", "no indexes")
			}
			for _, index := range t.Indexes {
				row(t.Name, primary, secondary, index.Name, indexKind(index), indexState(index))
			}
		}
	})
}

func indexKind(index cache.IndexInfo) string {
	if index.Unique {
		return "unique"
	}
	return "ordered"
}

func indexState(index cache.IndexInfo) string {
	if index.State == cache.IndexBuilding {
		return fmt.Sprintf("%s, %d rows done", index.State, index.BuiltRows)
	}
	return string(index.State)
}
