package webhook

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
)

// chat is a chat room with the five nodes that post to it.
type chat struct {
	mu        sync.Mutex
	labels    [5]string
	headlines []string
	senders   []*Sender
	gateways  int // members without replicas, whose IDs sort first
}

// chatNode is the cluster and the network of one sender.
type chatNode struct {
	*chat
	index   int
	blocked bool
}

func (n chatNode) Members() (members []cache.Member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for i := range n.gateways {
		members = append(members, cache.Member{ID: fmt.Sprint("gateway", i), NoReplicas: true})
	}
	for i, label := range n.labels {
		members = append(members, cache.Member{ID: fmt.Sprint("n", i), Self: i == n.index, Labels: map[string]string{receiptLabel: label}})
	}
	return members
}

func (n chatNode) SetLabel(_, value string) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.labels[n.index] = value
	return nil
}

func (n chatNode) RoundTrip(r *http.Request) (*http.Response, error) {
	body, err := io.ReadAll(r.Body)
	if err != nil || n.blocked {
		return nil, errors.New("blocked")
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	parts := regexp.MustCompile(`\[(\w+)\] DistributedCache (.*) in cluster c1`).FindSubmatch(body)
	n.headlines = append(n.headlines, fmt.Sprintf("%s %s", parts[1], parts[2]))
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(`{"errcode":0}`))}, nil
}

// newChat runs the senders of n0, n1 and n2. The one with the index blocked cannot reach the chat.
func newChat(t *testing.T, blocked int) *chat {
	c := new(chat)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for i := range 3 {
		s := NewSender(Receiver{URL: "http://chat.invalid", Format: DingTalk}, fmt.Sprint("n", i), slog.New(slog.DiscardHandler))
		node := chatNode{c, i, i == blocked}
		s.http.Transport = node
		s.Join(node, "c1")
		c.senders = append(c.senders, s)
		running.Go(func() { s.Run(t.Context()) })
	}
	return c
}

func (c *chat) raise(active bool, names ...string) {
	for _, s := range c.senders {
		for _, name := range names {
			s.Alert(cache.Alert{Name: name, Active: active, Since: time.Now()})
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func (c *chat) want(t *testing.T, within time.Duration, headlines ...string) {
	t.Helper()
	time.Sleep(within)
	c.mu.Lock()
	defer c.mu.Unlock()
	if !slices.Equal(c.headlines, headlines) {
		t.Errorf("the chat has %q, want %q", c.headlines, headlines)
	}
	c.headlines = nil
}

func TestSharedAlertsAreSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChat(t, -1)
		c.raise(true, "node_silent:n3", "node_silent:n4", "no_leader")
		c.want(t, time.Hour, "FIRING node_silent on n3", "FIRING node_silent on n4", "FIRING no_leader")
		c.raise(false, "no_leader")
		c.raise(true, "no_leader")
		c.want(t, time.Hour, "RESOLVED no_leader", "FIRING no_leader")
		c.raise(true, "slow_disk")
		c.want(t, time.Second, "FIRING slow_disk on n0", "FIRING slow_disk on n1", "FIRING slow_disk on n2")

		c.senders[0].Leave()
		c.senders[0].Alert(cache.Alert{Name: "node_silent:n3"})
		c.senders = c.senders[1:]
		c.want(t, time.Hour)
		c.raise(true, "node_silent:n0")
		c.want(t, time.Second, "FIRING node_silent on n0")
		c.raise(false, "node_silent:n3")
		c.want(t, 10*time.Second, "RESOLVED node_silent on n3")
		c.raise(true, "node_silent:n3") // the label of n0 still has the first incident
		c.want(t, time.Hour, "FIRING node_silent on n3")
	})
}

func TestNextNodeSendsWhatTheFirstCannot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChat(t, 0)
		c.raise(true, "no_majority")
		c.want(t, turnDelay, "FIRING no_majority")
		c.want(t, time.Hour)
	})
}

func TestNodesDoNotWaitForGateways(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newChat(t, -1)
		c.gateways = 2 * maxTurns
		c.raise(true, "no_leader")
		c.want(t, time.Second, "FIRING no_leader")
		c.want(t, time.Hour)
	})
}

func TestReceiptsFitIntoALabel(t *testing.T) {
	c, err := cache.Open(cache.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	s := NewSender(Receiver{Format: Slack}, "n1", slog.New(slog.DiscardHandler))
	s.Join(c, "")
	for i := range 3 * maxReceipts {
		a := cache.Alert{Name: fmt.Sprint("node_silent:n", i), Active: true}
		s.announce(a)
		if s.newestReceipt(heldAlert{Alert: a, noticed: time.Now()}) == nil {
			t.Fatalf("receipt %d is not in the label", i)
		}
	}
}

func FuzzReceipt(f *testing.F) {
	const golden = "0a1b2c+s44we8"
	if got := (receipt{"0a1b2c", true, time.Unix(1700000000, 0)}).String(); got != golden {
		f.Errorf("the receipt is %s, want %s", got, golden)
	}
	f.Add(golden)
	f.Fuzz(func(t *testing.T, text string) {
		r, ok := parseReceipt(text)
		if again, _ := parseReceipt(r.String()); ok && again != r {
			t.Errorf("%q is %v, and then %v", text, r, again)
		}
	})
}

func TestDingTalkRecognizesARetry(t *testing.T) {
	a, from := cache.Alert{Name: "slow_disk", Since: time.Now(), Active: true}, origin{node: "n1"}
	id := func(after time.Duration) any {
		return DingTalk.message(a, from, a.Since.Add(after)).(map[string]any)["msgUuid"]
	}
	first, retry := id(0), id(time.Minute)
	a.Active = false
	if first != retry || first == id(0) {
		t.Errorf("first %v, retry %v, resolved %v", first, retry, id(0))
	}
}

// net/http reads the proxy variables once, so this test runs in a process of its own.
func TestProxyVariables(t *testing.T) {
	if os.Getenv("TEST_PROXY_CHILD") == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProxyVariables$")
		child.Env = append(os.Environ(), "TEST_PROXY_CHILD=1")
		if out, err := child.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	asked := make(chan string, 1)
	proxy := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { asked <- r.RequestURI }))
	defer proxy.Close()
	t.Setenv("HTTP_PROXY", proxy.URL)
	t.Setenv("NO_PROXY", "other.invalid")
	const address = "http://chat.invalid/hook"
	s := NewSender(Receiver{URL: address, Format: Slack}, "n1", slog.New(slog.DiscardHandler))
	s.http.Transport.(*http.Transport).DialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr != proxy.Listener.Addr().String() {
			return nil, errors.New("the sender bypasses the proxy")
		}
		return new(net.Dialer).DialContext(ctx, network, addr)
	}
	if err := s.Test(t.Context()); err != nil || <-asked != address {
		t.Errorf("the proxy did not get the alert: %v", err)
	}
}
