package main

import (
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestUniqueFieldsFindTheirRecord(t *testing.T) {
	a, key := newTestAPI(t), cache.NewRequestID().String()
	a.want(post(key, order{From: "a", To: "b", Amount: 1, Reference: "rent 1/30"}), http.StatusOK, "booked")
	a.want(get("/payments?reference=rent+1%2F30"), http.StatusOK, `"id":"`+key)
	a.want(get("/customers?email=Ann@Example.com"), http.StatusOK, `"id":"ann"`)
	a.want(get("/accounts?iban=de+02"), http.StatusOK, `"id":"b"`)

	a.want(post(cache.NewRequestID().String(), order{From: "a", To: "b", Amount: 5, Reference: "rent 1/30"}), http.StatusConflict, "duplicate")
	a.want(put("/customers/bob", `{"name": "Bob", "email": "ANN@example.com"}`), http.StatusConflict, `{"error":"duplicate email: another record has it"}`)
	a.want(put("/accounts/c", `{"customer": "ann", "iban": "DE 01"}`), http.StatusConflict, "duplicate")
	a.want(get("/accounts/a"), http.StatusOK, `"balance":99`)

	a.want(put("/customers/ann", `{"name": "Ann", "email": "ann@example.org"}`), http.StatusOK, "")
	a.want(get("/customers?email=ann@example.com"), http.StatusNotFound, "error")
	for _, path := range []string{"/customers", "/payments", "/payments?status=open", "/payments?status=booked&from=today", "/payments?status=booked&cursor=x"} {
		a.want(get(path), http.StatusBadRequest, "error")
	}
}

func TestPagesListAPeriodInOrder(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPagesListAPeriodInOrder) {
		return
	}
	a, began := newTestAPI(t), time.Now().UTC()
	var keys []string
	for range 110 { // the last ten are rejected
		keys = append(keys, cache.NewRequestID().String())
		a.want(post(keys[len(keys)-1], order{From: "a", To: "b", Amount: 1}), http.StatusOK, "")
		time.Sleep(time.Minute)
	}
	minute := func(n time.Duration) string { return url.QueryEscape(began.Add(n * time.Minute).Format(time.RFC3339)) }
	for query, want := range map[string][]string{
		"status=booked":                 keys[:100],
		"status=rejected":               keys[100:],
		"status=rejected&status=booked": keys,
		"status=booked&from=" + minute(10) + "&until=" + minute(70): keys[10:70],
	} {
		var got []string
		for cursor, more := "", true; more; more = cursor != "" {
			var page paymentPage
			if err := json.Unmarshal([]byte(a.want(get("/payments?"+query+"&cursor="+cursor), http.StatusOK, "")), &page); err != nil {
				t.Fatal(err)
			}
			for _, p := range page.Payments {
				got = append(got, p.ID)
			}
			cursor = page.Next
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s lists %v, want %v", query, got, want)
		}
	}
}

func TestJobsReportTheirResult(t *testing.T) {
	a := newTestAPI(t)
	var health probes
	health.serving.Store(a.store)
	operator := testAPI{t: t, handler: health.handler(prometheus.NewRegistry())}
	run := func(path string) request { return request{method: http.MethodPost, path: path} }
	operator.want(request{method: http.MethodDelete, path: "/tables/accounts/indexes/iban"}, http.StatusOK, `"done":true`)
	a.want(get("/accounts?iban=DE01"), http.StatusServiceUnavailable, "not ready")
	a.want(put("/accounts/c", `{"customer": "ann", "iban": "DE01", "deposit": 50000}`), http.StatusOK, "")
	operator.want(run("/tables/loans/build"), http.StatusNotFound, "the tables are")
	operator.want(run("/tables/accounts/build?pace=fast"), http.StatusBadRequest, "pace must be")
	operator.want(run("/tables/accounts/build?pace=2"), http.StatusBadRequest, `"error":`)
	operator.want(run("/tables/accounts/build?index=all"), http.StatusOK, `"done":true`)
	operator.want(run("/tables/accounts/build"), http.StatusConflict, "duplicate")
	for range 2 {
		operator.want(run("/interest/2026-01-31"), http.StatusOK, `"done":true`)
		a.want(get("/accounts/c"), http.StatusOK, `"interest_paid":"2026-01-31","balance":50005`)
	}
	operator.want(run("/interest/tomorrow"), http.StatusBadRequest, "the day must")
	if _, err := a.store.accounts.Delete(t.Context(), accountKey("c")); err != nil {
		t.Fatal(err)
	}
	operator.want(run("/tables/accounts/build"), http.StatusOK, `{"rows":2,"entries":0,"added":2,"removed":0,"done":true}`)
	operator.want(run("/tables/accounts/repair"), http.StatusOK, `{"rows":2,"entries":4,"added":0,"removed":0,"done":true}`)
	a.want(get("/accounts?iban=DE01"), http.StatusOK, `"id":"a"`)
}
