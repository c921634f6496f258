package main

import (
	"encoding/json"
	"testing"
)

func TestExportRoute(t *testing.T) {
	a := newAPI(t, nil)
	a.fill()
	for query, want := range map[string]int{"": 100, "prefix=p2": 25, "primary=p1&prefix=s0": 10, "primary=none": 0} {
		var got exportLine
		err := json.Unmarshal(a.want(200, a.do("GET", "/api/export?"+query, "")).body, &got)
		if err != nil || !got.OK || len(got.Items) != want {
			t.Errorf("%s: %d items, want %d; ok %v, error %v", query, len(got.Items), want, got.OK, err)
		}
	}
	a.want(400, a.do("GET", "/api/export?primary=", ""))
}

func TestExportNeedsOnlyReadPermission(t *testing.T) {
	a, admin, _ := newGuardedAPI(t)
	a.want(200, a.do("GET", "/api/export", "", "Authorization", "Bearer "+tokenWith(t, a, admin, "read")))
	a.want(403, a.do("GET", "/api/export", "", "Authorization", "Bearer "+tokenWith(t, a, admin, "write")))
}
