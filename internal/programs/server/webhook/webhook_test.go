package webhook

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// Time is real, and the pause between two attempts is shortened: the receivers listen on sockets.
func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

// message is what receivers read.
type message struct {
	Version, GroupKey, Status string
	Alerts                    []struct {
		Status              string
		Labels, Annotations map[string]string
		StartsAt, EndsAt    time.Time
	}
}

// receiver is a server on loopback that answers with the next of these statuses, and then 200.
type receiver struct {
	*httptest.Server
	mu       sync.Mutex // protects the rest
	statuses []int
	got      []message
}

func newReceiver(t *testing.T, statuses ...int) *receiver {
	r := &receiver{statuses: statuses}
	r.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		var m message
		body, err := io.ReadAll(q.Body)
		if err == nil {
			err = json.Unmarshal(body, &m)
		}
		if err != nil || q.Method != http.MethodPost || q.URL.Path != "/hook" {
			t.Errorf("%s %s: %s: %v", q.Method, q.URL, body, err)
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		r.got = append(r.got, m)
		if len(r.statuses) > 0 {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(r.statuses[0])
			r.statuses = r.statuses[1:]
		}
	}))
	t.Cleanup(r.Close)
	return r
}

func (r *receiver) all() []message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return append([]message{}, r.got...)
}

// start runs a sender until the test or the returned function ends it.
func start(t *testing.T, r *receiver) (*Sender, func()) {
	s := New(r.URL+"/hook", "node1", slog.New(slog.DiscardHandler))
	s.retryPause = time.Millisecond
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	stop := func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return s, stop
}

func TestAlertsAreSent(t *testing.T) {
	r := newReceiver(t, 503, 429)
	s, _ := start(t, r)
	since := time.Date(2031, 1, 2, 3, 4, 5, 0, time.UTC)
	s.Alert(cache.Alert{Name: "node_silent:node2", Rule: "NodeDown", Message: "node2 does not answer", Since: since, Active: true})
	s.Alert(cache.Alert{Name: "node_silent:node2", Rule: "NodeDown", Message: "node2 does not answer", Since: since})
	testkit.Eventually(t, time.Minute, "both, after two more tries", func() bool { return len(r.all()) == 4 })
	first, last := r.all()[2], r.all()[3]
	if a := first.Alerts[0]; first.Version != "4" || first.Status != "firing" || a.Labels["alertname"] != "NodeDown" || a.Labels["cache_alert"] != "node_silent" || a.Labels["subject"] != "node2" ||
		a.Labels["node"] != "node1" || !a.StartsAt.Equal(since) || !a.EndsAt.IsZero() || a.Annotations["summary"] == "" {
		t.Errorf("%+v", first)
	}
	if last.Status != "resolved" || last.Alerts[0].EndsAt.IsZero() || last.GroupKey != first.GroupKey {
		t.Errorf("%+v", last)
	}
}

// A receiver that does not want an alert does not hold up the next, and one that points elsewhere is not followed.
func TestRefusals(t *testing.T) {
	r := newReceiver(t, 400, 307)
	s, _ := start(t, r)
	for _, name := range []string{"a", "b", "c"} {
		s.Alert(cache.Alert{Name: name, Active: true})
	}
	testkit.Eventually(t, time.Minute, "the third alert", func() bool {
		got := r.all()
		return len(got) == 3 && got[2].Alerts[0].Labels["alertname"] == "c"
	})
}

// Alert does not wait for a receiver that is down, and the last alert is sent when the server ends.
func TestFullQueueAndEnd(t *testing.T) {
	r := newReceiver(t)
	s := New(r.URL+"/hook", "node1", slog.New(slog.DiscardHandler))
	for range 2 * queued {
		s.Alert(cache.Alert{Name: "x"})
	}
	if len(s.queue) != queued {
		t.Errorf("%d wait", len(s.queue))
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	s.Run(ended)
	if n := len(r.all()); n == 0 {
		t.Error("what was left at the end was not sent")
	}
}

func TestAddress(t *testing.T) {
	for _, bad := range []string{"alerts.example", "file:///etc/passwd", "https://", "ftp://x/y"} {
		if _, err := ParseURL(bad); err == nil {
			t.Errorf("%q is taken", bad)
		}
	}
	for _, good := range []string{"", "https://alerts.example/hook"} {
		if _, err := ParseURL(good); err != nil {
			t.Errorf("%q: %v", good, err)
		}
	}
	r := newReceiver(t)
	r.Close()
	s := New(r.URL+"/secret", "n", slog.New(slog.DiscardHandler))
	if _, err := s.send(t.Context(), cache.Alert{}); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("the address may have a secret: %v", err)
	}
}

// A server that ends while the receiver does not answer sends what is left in the order in which it happened.
func TestTheEndKeepsTheOrder(t *testing.T) {
	r := newReceiver(t, 503)
	s, stop := start(t, r)
	s.retryPause = time.Hour
	s.Alert(cache.Alert{Name: "disk_space", Active: true})
	testkit.Eventually(t, time.Minute, "the first try", func() bool { return len(r.all()) == 1 })
	s.Alert(cache.Alert{Name: "disk_space"})
	stop()
	var order []string
	for _, m := range r.all()[1:] {
		order = append(order, m.Status)
	}
	if strings.Join(order, " ") != "firing resolved" {
		t.Errorf("the receiver got %v", order)
	}
}

// What a receiver has not taken is sent again later, in its latest state.
func TestMissedAlertsAreRepeated(t *testing.T) {
	r := newReceiver(t, 404, 404, 404)
	s := New(r.URL+"/hook", "node1", slog.New(slog.DiscardHandler))
	s.repeatPause = time.Second
	for _, a := range []cache.Alert{{Name: "a", Active: true}, {Name: "b", Active: true}, {Name: "b"}} {
		s.Alert(a)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	defer running.Wait()
	defer cancel()
	testkit.Eventually(t, time.Minute, "a firing and b resolved", func() bool {
		last := map[string]string{}
		got := r.all()
		for _, m := range got[min(3, len(got)):] {
			last[m.Alerts[0].Labels["alertname"]] = m.Status
		}
		return last["a"] == "firing" && last["b"] == "resolved"
	})
}
