package cachectl

import "testing"

func TestTables(t *testing.T) {
	run := func(response string, args ...string) result {
		server := fakeServer(t, map[string]string{"/api/storage/tables": response})
		return cachectl(t, append([]string{"--server", server, "tables"}, args...)...)
	}
	const tables = `{"tables": [
		{"name": "payments", "primary_prefix": "payment/", "indexes": [
			{"name": "ref", "unique": true, "state": "ready"}, {"name": "due", "state": "building", "built_rows": 412000}]},
		{"name": "entries", "primary_prefix": "account/", "secondary_prefix": "%tuple:entry"},
		{"primary_prefix": "x y", "error": "overwritten"}]}`
	const want = `TABLE     PRIMARY PREFIX  SECONDARY PREFIX  INDEX  KIND     STATE
payments  payment/        ''                ref    unique   ready
payments  payment/        ''                due    ordered  building, 412000 rows done
entries   account/        %tuple:entry      -      -        no indexes
?         'x y'           ''                -      -        overwritten
`
	if got := run(tables).want(t, exitOK, "").out; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	run(tables, "--json").want(t, exitOK, `"built_rows": 412000`)
	run(`{"tables": []}`).want(t, exitOK, "no indexed tables")
}
