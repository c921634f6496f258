// Package webhook sends alerts to a receiver, in the JSON that Prometheus' Alertmanager sends, so that
// existing receivers can be used.
//
// It posts to the one address that the operator has configured: it follows no redirection and asks no
// proxy. Alerts wait in a bounded queue, so that raising one never blocks.
package webhook

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache"
)

const (
	// queued is how many alerts may wait; there are some dozens of names.
	queued = 256
	// maxMissed bounds the names of alerts that are sent again.
	maxMissed = 4096
	// tries is how often one alert is sent at most. With the pauses that takes some five minutes.
	tries = 10
	// postTimeout bounds one request, and what is left at the end of the server.
	postTimeout = 5 * time.Second
	firstRest   = time.Second
	maxRest     = time.Minute
	// repeatRest is between two rounds for the alerts that the receiver has missed.
	repeatRest = 5 * time.Minute
)

// Sender sends alerts.
type Sender struct {
	url         string
	node        string
	log         *slog.Logger
	queue       chan cache.Alert
	http        *http.Client
	retryPause  time.Duration // before the second try
	repeatPause time.Duration

	mu     sync.Mutex             // protects missed
	missed map[string]cache.Alert // the latest state of what the receiver has not taken, by name; at most maxMissed
}

// URL is an address whose path may be a secret, as those of many receivers of alerts.
type URL string

// String returns the address without what may be secret.
func (u URL) String() string {
	parsed, err := url.Parse(string(u))
	if u == "" || err != nil {
		return ""
	}
	return parsed.Scheme + "://" + parsed.Host + "/..."
}

// ParseURL reads an address that alerts can be sent to, or "" for none.
func ParseURL(s string) (URL, error) {
	u, err := url.Parse(s)
	if s != "" && (err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "") {
		return URL(s), errors.New("want an address such as https://alerts.example/hook")
	}
	return URL(s), nil
}

// New returns a sender for the alerts of a node. Run sends them.
func New(address, node string, log *slog.Logger) *Sender {
	return &Sender{
		url: address, node: node, log: log, queue: make(chan cache.Alert, queued), retryPause: firstRest,
		repeatPause: repeatRest, missed: map[string]cache.Alert{},
		http: &http.Client{
			Transport:     &http.Transport{TLSHandshakeTimeout: postTimeout, IdleConnTimeout: time.Minute, MaxIdleConns: 1},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// Alert queues an alert that begins or ends. It does not block: if the queue is full, the alert is sent
// with those that were missed.
func (s *Sender) Alert(a cache.Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.missed[a.Name]; known || len(s.missed) < maxMissed {
		s.missed[a.Name] = a // until it is taken
	}
	select {
	case s.queue <- a:
	default:
		s.log.Warn("too many alerts wait to be sent; this one is sent later", "alert", a.Name)
	}
}

// Run sends alerts until ctx ends, and then what is still in the queue, once and for some seconds at
// most: the last alert may be why the server ends.
func (s *Sender) Run(ctx context.Context) {
	defer s.http.CloseIdleConnections()
	sending, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(postTimeout, cancel) })()
	repeat := time.NewTicker(s.repeatPause)
	defer repeat.Stop()
	for ctx.Err() == nil {
		select {
		case <-repeat.C:
			s.repeat(ctx)
		case a := <-s.queue:
			s.deliver(ctx, sending, a)
		case <-ctx.Done():
		}
	}
	for len(s.queue) > 0 {
		s.deliver(ctx, sending, <-s.queue)
	}
	s.repeat(sending)
}

// deliver sends an alert until the receiver has accepted it, or another try cannot help. Once ctx has ended there is one more
// try: an alert that ends must not overtake its beginning.
func (s *Sender) deliver(ctx, sending context.Context, a cache.Alert) {
	rest := s.retryPause
	for try := 1; ; try++ {
		last := ctx.Err() != nil || try == tries
		again, err := s.send(sending, a)
		switch {
		case err == nil:
			s.taken(a)
			return
		case !again || last:
			s.log.Error("an alert could not be sent", "alert", a.Name, "tries", try, "error", err)
			return
		case try == 1:
			s.log.Warn("an alert could not be sent; it is tried again", "alert", a.Name, "error", err)
		}
		select {
		case <-time.After(rest):
		case <-ctx.Done():
		}
		rest = min(2*rest, maxRest)
	}
}

// repeat sends the alerts again that the receiver has missed, for as long as no new one waits.
func (s *Sender) repeat(ctx context.Context) {
	s.mu.Lock()
	missed := maps.Clone(s.missed)
	s.mu.Unlock()
	for _, a := range missed {
		if len(s.queue) > 0 || ctx.Err() != nil {
			return
		}
		if _, err := s.send(ctx, a); err == nil {
			s.taken(a)
		}
	}
}

// taken notes that the receiver has a state of an alert.
func (s *Sender) taken(a cache.Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.missed[a.Name] == a {
		delete(s.missed, a.Name)
	}
}

// send sends an alert once. again says whether another try may help.
func (s *Sender) send(ctx context.Context, a cache.Alert) (again bool, err error) {
	body, err := json.Marshal(s.message(a))
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, postTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url, bytes.NewReader(body))
	if err != nil {
		return false, withoutAddress(err)
	}
	r.Header.Set("Content-Type", "application/json")
	resp, err := s.http.Do(r)
	if err != nil {
		return true, withoutAddress(err)
	}
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, io.LimitReader(resp.Body, 64<<10)) // so that the connection can be used again
	if resp.StatusCode/100 == 2 {
		return false, nil
	}
	again = resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests || resp.StatusCode == http.StatusRequestTimeout
	return again, fmt.Errorf("the receiver answers %s", resp.Status)
}

// withoutAddress takes the address out of an error: it may have a secret in it.
func withoutAddress(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}

// message returns what Alertmanager sends, in version 4.
func (s *Sender) message(a cache.Alert) map[string]any {
	status, ends := "firing", time.Time{}
	if !a.Active {
		status, ends = "resolved", time.Now().UTC()
	}
	name, subject, found := strings.Cut(a.Name, ":")
	rule := cmp.Or(a.Rule, name) // as Prometheus would name it
	labels := map[string]string{"alertname": rule, "cache_alert": name, "node": s.node}
	if found {
		labels["subject"] = subject // the node or shard that it is about
	}
	notes := map[string]string{"summary": a.Message}
	return map[string]any{
		"version": "4", "groupKey": fmt.Sprintf("{}:{alertname=%q, node=%q}", a.Name, s.node), "truncatedAlerts": 0, "status": status,
		"receiver": "webhook", "groupLabels": map[string]string{"alertname": rule}, "commonLabels": labels, "commonAnnotations": notes,
		"externalURL": "",
		"alerts": []map[string]any{{
			"status": status, "labels": labels, "annotations": notes, "startsAt": a.Since.UTC(), "endsAt": ends, // zero while it is active
			"generatorURL": "", "fingerprint": s.node + "/" + a.Name,
		}},
	}
}
