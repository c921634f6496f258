// Package webhook sends alerts to a receiver: Alertmanager, one of its webhook receivers, Slack or DingTalk.
//
// It posts to the one address that the operator has configured, through the proxy that the environment
// specifies, and follows no redirects. Alerts wait in a bounded queue, so that raising one never blocks.
package webhook

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/alertkind"
	"github.com/distributedcache/cache/internal/base/backoff"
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
	// Alertmanager expects active alerts to be sent again and again. Like Prometheus, the sender does so
	// every refreshInterval, and lets an alert expire after four intervals.
	refreshInterval = time.Minute
	alertLifetime   = 4 * refreshInterval
)

// Sender sends alerts.
type Sender struct {
	to          Receiver
	node        string
	log         *slog.Logger
	queue       chan cache.Alert
	http        *http.Client
	retryPause  time.Duration // before the second try
	repeatPause time.Duration
	spacing     time.Duration // between two messages

	// Only Run uses these.
	held     []heldAlert
	down     []string // IDs of nodes
	receipts []string // oldest first

	mu        sync.Mutex // protects the fields below
	peers     Peers      // nil until Join
	clusterID string
	leaving   bool
	missed    map[string]cache.Alert // the latest state of what must be sent again, by name; at most maxMissed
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
		return URL(s), errors.New("expected a URL such as https://alerts.example/hook")
	}
	return URL(s), nil
}

// New is NewSender for a receiver of the default format.
func New(address, node string, log *slog.Logger) *Sender {
	return NewSender(Receiver{URL: URL(address)}, node, log)
}

// NewSender returns a sender for the alerts of a node. Run sends them.
func NewSender(to Receiver, node string, log *slog.Logger) *Sender {
	repeatPause := repeatRest
	if to.Format == Alertmanager {
		repeatPause = refreshInterval
	}
	return &Sender{
		to: to, spacing: to.Format.spacing(), node: node, log: log, queue: make(chan cache.Alert, queued), retryPause: firstRest,
		repeatPause: repeatPause, missed: map[string]cache.Alert{},
		http: &http.Client{
			Transport:     &http.Transport{Proxy: http.ProxyFromEnvironment, TLSHandshakeTimeout: postTimeout, IdleConnTimeout: time.Minute, MaxIdleConns: 1},
			CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		},
	}
}

// Node returns the name of the node that the alerts carry.
func (s *Sender) Node() string { return s.node }

func (s *Sender) origin() origin {
	s.mu.Lock()
	defer s.mu.Unlock()
	return origin{node: s.node, cluster: s.to.Cluster, clusterID: s.clusterID}
}

// Test sends a test alert now, without retries, and returns why the receiver did not accept it.
// It leaves no open incident behind: a webhook receiver also gets the resolution, and
// Alertmanager lets the alert expire.
func (s *Sender) Test(ctx context.Context) error {
	a := cache.Alert{Name: "test", Rule: "TestAlert", Since: time.Now(), Message: "This is a test alert. No action is needed.", Active: true}
	_, err := s.send(ctx, a)
	if a.Active = false; err == nil && s.to.Format == Webhook {
		_, err = s.send(ctx, a)
	}
	if err != nil {
		s.log.Warn("cannot send the test alert", "alert", a.Name, "error", err)
	}
	return err
}

// Alert queues an alert that begins or ends. It does not block: if the queue is full, the alert is sent
// with those that were missed.
func (s *Sender) Alert(a cache.Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaving && s.peers != nil && !a.Active && s.to.Format.isChat() && alertkind.Of(a.Name).Shared {
		return
	}
	if _, known := s.missed[a.Name]; known || len(s.missed) < maxMissed {
		s.missed[a.Name] = a // until it is taken
	}
	select {
	case s.queue <- a:
	default:
		s.log.Warn("alert queue is full; the alert will be sent later", "alert", a.Name)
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
			s.repeat(ctx, s.spacing)
		case a := <-s.queue:
			if !s.hold(a) {
				s.deliver(ctx, sending, a)
				backoff.Sleep(ctx, s.spacing)
			}
		case <-s.nextTurn():
			s.release(ctx, sending)
		case <-ctx.Done():
		}
	}
	for len(s.held) > 0 {
		s.release(ctx, sending)
	}
	for len(s.queue) > 0 {
		s.deliver(ctx, sending, <-s.queue)
	}
	s.repeat(sending, 0)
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
			s.log.Error("cannot send alert", "alert", a.Name, "tries", try, "error", err)
			return
		case try == 1:
			s.log.Warn("cannot send alert; retrying", "alert", a.Name, "error", err)
		}
		if refused, ok := errors.AsType[*rejection](err); ok {
			rest = min(max(rest, refused.retryAfter), maxRest)
		}
		backoff.Sleep(ctx, rest)
		rest = min(2*rest, maxRest)
	}
}

// repeat sends the alerts again that the receiver has missed, for as long as no new one waits.
func (s *Sender) repeat(ctx context.Context, spacing time.Duration) {
	s.mu.Lock()
	missed := maps.Clone(s.missed)
	s.mu.Unlock()
	for _, a := range missed {
		if len(s.queue)+len(s.held) > 0 || ctx.Err() != nil {
			return
		}
		if _, err := s.send(ctx, a); err == nil {
			s.taken(a)
		} else if ctx.Err() == nil {
			s.log.Warn("cannot resend alert", "alert", a.Name, "error", err)
		}
		backoff.Sleep(ctx, spacing)
	}
}

// taken notes that the receiver has a state of an alert. Alertmanager needs an active one again.
func (s *Sender) taken(a cache.Alert) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.missed[a.Name] == a && !(a.Active && s.to.Format == Alertmanager) {
		delete(s.missed, a.Name)
	}
}
