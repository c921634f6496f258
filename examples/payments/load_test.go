package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	callers  = 36
	accounts = 200
	deposit  = 1000
	// thinkTime is the pause of a caller, which leaves processor time for a dozen nodes on a small machine.
	thinkTime = 200 * time.Millisecond
	// longestOutage is how long a request may fail before the quorum counts as lost.
	longestOutage = 2 * time.Minute
)

// load sends payments to the ready pods, retries each until it has a result, and remembers all results.
type load struct {
	t         *testing.T
	endpoints func() []string
	client    *http.Client
	stop      context.CancelFunc
	running   sync.WaitGroup
	losses    atomic.Int64 // of the storage

	mu       sync.Mutex           // protects the fields below
	payments map[string]payment   // by key
	paidAt   map[string]time.Time // when each was first acknowledged
	lastPaid time.Time
	failures int           // attempts of payments that were retried
	slowest  time.Duration // of the payments, with their retries
}

// startLoad opens the accounts and starts the callers.
func startLoad(t *testing.T, endpoints func() []string) *load {
	return startLoadWith(t, endpoints, true)
}

// startLoadWith is startLoad for a service that may have other accounts too, whose totals are not known.
func startLoadWith(t *testing.T, endpoints func() []string, onlyAccounts bool) *load {
	ctx, stop := context.WithCancel(t.Context())
	l := &load{t: t, endpoints: endpoints, stop: stop, payments: map[string]payment{}, paidAt: map[string]time.Time{}}
	l.client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: callers}, Timeout: 2 * requestTimeout}
	t.Cleanup(func() {
		l.running.Wait()
		l.client.CloseIdleConnections()
	})
	for i := range accounts {
		l.do(put(fmt.Sprint("/customers/", i), fmt.Sprintf(`{"name": "Customer %d", "email": "%[1]d@example.com"}`, i)), new(customer))
		l.do(put(fmt.Sprint("/accounts/", i), fmt.Sprintf(`{"customer": "%d", "iban": "DE%020[1]d", "deposit": %d}`, i, deposit)), new(account))
	}
	seeds := testkit.Rand(t)
	for range callers {
		rng := testkit.NewRand(seeds.Uint64())
		l.running.Go(func() {
			for backoff.Sleep(ctx, thinkTime) {
				l.pay(rng)
			}
		})
	}
	l.running.Go(func() {
		for onlyAccounts && backoff.Sleep(ctx, time.Second) {
			l.checkTotals()
		}
	})
	return l
}

// do sends a request until it succeeds, and decodes the response. It returns false if the test has failed or ended first.
func (l *load) do(r request, result any) bool {
	status, body, err := 0, "no pod is ready", error(nil)
	for began := time.Now(); time.Since(began) < longestOutage; {
		if ready := l.endpoints(); len(ready) > 0 {
			status, body, err = r.send(l.client, ready[rand.N(len(ready))]) // as the Service chooses
		}
		succeeded := err == nil && status == http.StatusOK
		if r.method == http.MethodPost {
			l.record(time.Since(began), succeeded)
		}
		if succeeded && json.Unmarshal([]byte(body), result) == nil {
			return true
		}
		if mayPass := err != nil || status == 0 || status == http.StatusServiceUnavailable; !mayPass {
			break
		}
		if !backoff.Sleep(l.t.Context(), thinkTime) {
			return false
		}
	}
	l.t.Errorf("%v: %d %s, %v", r, status, body, err)
	return false
}

func (l *load) record(took time.Duration, succeeded bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.slowest = max(l.slowest, took)
	if !succeeded {
		l.failures++
	}
}

// pay makes one payment. Sometimes it repeats that, as a client does whose response was lost.
func (l *load) pay(rng *rand.Rand) {
	from := rng.IntN(accounts)
	o := order{From: fmt.Sprint(from), To: fmt.Sprint((from + 1 + rng.IntN(accounts-1)) % accounts), Amount: 1 + rng.Int64N(deposit/4)}
	key := cache.NewRequestID().String()
	o.Reference = "order " + key
	var first, again payment
	losses := l.losses.Load()
	if !l.do(post(key, o), &first) {
		return
	}
	paid := time.Now()
	if rng.IntN(10) == 0 && l.do(post(key, o), &again) && again != first && l.losses.Load() == losses {
		l.t.Errorf("payment %s was %+v, and its retry %+v", key, first, again)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.payments[key], l.paidAt[key], l.lastPaid = first, paid, paid
}

func (l *load) checkTotals() {
	var got totals
	if want := (totals{Accounts: accounts, Balance: accounts * deposit}); l.do(get("/totals"), &got) && got != want {
		l.t.Errorf("the totals are %+v, want %+v", got, want)
	}
}

// during runs an operation, and checks that payments were made meanwhile.
func (l *load) during(name string, operation func()) {
	l.t.Helper()
	l.mu.Lock()
	before, began := len(l.payments), time.Now()
	l.failures, l.slowest = 0, 0
	l.mu.Unlock()
	operation()
	l.mu.Lock()
	defer l.mu.Unlock()
	made := len(l.payments) - before
	l.t.Logf("%s: %v, %d payments, %d retries, slowest %v", name, time.Since(began).Round(time.Second), made, l.failures, l.slowest.Round(time.Millisecond))
	if made == 0 {
		l.t.Errorf("%s: no payment was made", name)
	}
}

// finish stops the callers. It checks that each payment is stored as it was acknowledged, and that these alone explain each balance.
func (l *load) finish() {
	l.stop()
	l.running.Wait()
	balances := map[string]int64{}
	var keys []string
	for key, p := range l.payments {
		keys = append(keys, key)
		if p.Status == booked {
			balances[p.From] -= p.Amount
			balances[p.To] += p.Amount
		}
	}
	for i := range accounts {
		var got account
		if want := deposit + balances[fmt.Sprint(i)]; l.do(get(fmt.Sprint("/accounts/", i)), &got) && got.Balance != want {
			l.t.Errorf("account %d has %d, want %d", i, got.Balance, want)
		}
	}
	for share := range slices.Chunk(keys, 1+len(keys)/callers) {
		l.running.Go(func() { l.checkStored(share) })
	}
	l.running.Wait()
}

// checkStored requires that the callers have stopped.
func (l *load) checkStored(keys []string) {
	for _, key := range keys {
		var stored payment
		if !l.do(get("/payments/"+key), &stored) || stored != l.payments[key] {
			l.t.Errorf("payment %s was acknowledged as %+v, and is stored as %+v", key, l.payments[key], stored)
			return
		}
	}
}
