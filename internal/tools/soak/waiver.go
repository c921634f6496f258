package main

import (
	"fmt"
	"slices"
	"strings"
)

// waiver names the rows that may leave tests out. A name also covers the rows below it, as "emulated/windows-amd64" does.
// It never excuses a failure, and it is not stored: each command needs it again.
type waiver []string

// parseWaiver reads names that are separated by spaces or commas. Each must cover one of the rows.
func parseWaiver(text string, rows []row) (waiver, error) {
	names := strings.Fields(strings.ReplaceAll(text, ",", " "))
	for _, name := range names {
		if !slices.ContainsFunc(rows, waiver{name}.covers) {
			return nil, fmt.Errorf("-waive: no row is named %q; \"go run ./internal/tools/soak list\" prints them", name)
		}
	}
	return names, nil
}

func (w waiver) covers(r row) bool {
	return slices.ContainsFunc(w, func(name string) bool { return r.name == name || strings.HasPrefix(r.name, name+"/") })
}
