package cachectl

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/keytext"
)

const tablesPath = "/api/storage/tables"

func tablesCommand() command {
	return command{
		name: "tables", args: "[suspend TABLE | drop TABLE [INDEX]]", maxArgs: 3, run: tables, suggestFor: []string{"indexes", "index"},
		short: "List the indexed tables, or suspend or drop their indexes",
		details: "Go programs declare these tables, and build and repair their indexes. Rows are written only through them.\n" +
			"suspend lets any write store rows, until a program calls Build. Lookups fail in the meantime.\n" +
			"drop removes one index, or all indexes and the table's record. It keeps the rows.",
		example: "tables\ntables drop payments due",
	}
}

func tables(ctx context.Context, c *call, args []string) error {
	switch {
	case len(args) == 0:
		return listTables(ctx, c)
	case slices.Contains(args, ""):
		return usagef("an argument is empty (unset shell variable?)")
	case args[0] == "suspend" && len(args) == 2:
		return c.change(ctx, http.MethodPost, tablesPath+"/suspend", map[string]string{"table": args[1]}, "suspend")
	case args[0] == "drop" && len(args) == 2:
		return c.change(ctx, http.MethodPost, tablesPath+"/drop", map[string]string{"table": args[1]}, "drop")
	case args[0] == "drop" && len(args) == 3:
		return c.change(ctx, http.MethodPost, tablesPath+"/drop-index", map[string]string{"table": args[1], "index": args[2]}, "drop")
	}
	return usagef("usage: cachectl tables, cachectl tables suspend TABLE, or cachectl tables drop TABLE [INDEX]")
}

// listTables prints a line for each index, and one for a table without any.
func listTables(ctx context.Context, c *call) error {
	list, _, err := ask[struct {
		Tables []cache.TableInfo `json:"tables"`
	}](ctx, c, http.MethodGet, tablesPath, nil)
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
	switch {
	case index.State == cache.IndexBuilding:
		return fmt.Sprintf("%s, %d rows done", index.State, index.BuiltRows)
	case index.Unverified:
		return fmt.Sprintf("%s, unverified", index.State)
	}
	return string(index.State)
}
