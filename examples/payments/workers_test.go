package main

import (
	"encoding/json"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func capture(key string) request {
	return request{method: http.MethodPost, path: "/payments/" + key + "/capture"}
}

func TestHoldsAreCapturedOrReleased(t *testing.T) {
	if testkit.Simulate(t, TestHoldsAreCapturedOrReleased) {
		return
	}
	a, captured, expired := newTestAPI(t), cache.NewRequestID().String(), cache.NewRequestID().String()
	for range 2 { // as on two pods
		defer a.store.startWorkers("", slog.New(slog.DiscardHandler))()
	}
	a.want(post(captured, order{From: "a", To: "b", Amount: 30, HoldSeconds: 60}), http.StatusOK, `"status":"held"`)
	a.want(post(expired, order{From: "a", To: "b", Amount: 50, HoldSeconds: 60}), http.StatusOK, `"status":"held"`)
	a.want(post(cache.NewRequestID().String(), order{From: "a", To: "b", Amount: 21}), http.StatusOK, `"status":"rejected"`)
	time.Sleep(50 * time.Second)
	a.want(get("/totals"), http.StatusOK, `{"accounts":2,"balance":120,"held":80}`)
	for range 2 {
		a.want(capture(captured), http.StatusOK, `"status":"booked"`)
		time.Sleep(time.Minute)
		a.want(capture(expired), http.StatusConflict, "expired")
	}
	a.want(get("/payments/"+expired), http.StatusOK, `"status":"released"`)
	a.want(get("/accounts/a"), http.StatusOK, `"balance":70`)
	a.want(get("/totals"), http.StatusOK, `{"accounts":2,"balance":200}`)
}

// receiver is a webhook that counts how often it has got each payment.
type receiver struct {
	mu       sync.Mutex // protects received
	received map[string]int
}

func (rc *receiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message found[payment]
	if err := json.NewDecoder(r.Body).Decode(&message); err != nil || message.Record.Status != booked {
		http.Error(w, "not a booked payment", http.StatusBadRequest)
		return
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	rc.received[message.ID]++
}

// counts returns the number of payments and of all messages.
func (rc *receiver) counts() (payments, messages int) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, times := range rc.received {
		messages += times
	}
	return len(rc.received), messages
}

func TestOutboxAnnouncesBookedPayments(t *testing.T) {
	testkit.CITier(t)
	a, rc := newTestAPI(t), &receiver{received: map[string]int{}}
	webhook := httptest.NewServer(rc)
	defer webhook.Close()
	defer a.store.startWorkers(webhook.URL, slog.New(slog.DiscardHandler))()
	for range 110 { // the last ten are rejected
		a.want(post(cache.NewRequestID().String(), order{From: "a", To: "b", Amount: 1}), http.StatusOK, "")
	}
	testkit.Eventually(t, time.Minute, "an empty outbox", func() bool {
		left, err := a.store.outbox.Count(t.Context(), tasksByDue(), cache.Primary(everyTask))
		return err == nil && left == 0
	})
	if payments, _ := rc.counts(); payments != 100 {
		t.Errorf("%d payments were announced", payments)
	}
}
