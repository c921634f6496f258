package webhook

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/alertkind"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// All nodes raise some alerts at about the same time, and a chat does not group them. So the nodes take turns by ID, and
// each lists what it has delivered in a label. Labels spread without a quorum. A node stays silent only if it sees such
// a receipt, so a node that is down or cannot reach the chat delays an alert but does not lose it.

const (
	receiptLabel = "server.alerts-sent"
	// maxReceipts fit into the value of a label.
	maxReceipts = 16
	// turnDelay is how long a node waits for each one before it, for at most maxTurns of them.
	turnDelay = 5 * time.Second
	maxTurns  = 6
	// sameEvent is how much earlier another node may have noticed the same change, including clock skew.
	sameEvent = 30 * time.Second
)

// Peers is how the senders of a cluster learn of each other. A [cache.Cache] implements it.
type Peers interface {
	Members() []cache.Member
	SetLabel(name, value string) error
}

// Join has the sender leave out the chat messages that another node has delivered. clusterID names the cluster in
// them, unless Receiver.Cluster does.
func (s *Sender) Join(peers Peers, clusterID string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.peers = peers
	s.clusterID = clusterID
}

// Leave announces that the node is stopping. It then clears its alerts about the cluster, which a chat must not show as resolved.
func (s *Sender) Leave() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leaving = true
}

// peersFor returns the other senders of an alert; nil if this node sends it in any case.
func (s *Sender) peersFor(a cache.Alert) Peers {
	if !s.to.Format.isChat() || !alertkind.Of(a.Name).Shared {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peers
}

// heldAlert is a shared alert that waits for the turn of this node.
type heldAlert struct {
	cache.Alert
	noticed time.Time
	due     time.Time
}

// hold keeps a shared alert until the nodes before this one have had time to deliver it. It is false for other alerts.
func (s *Sender) hold(a cache.Alert) bool {
	peers := s.peersFor(a)
	if peers == nil {
		return false
	}
	if node, found := strings.CutPrefix(a.Name, "node_silent:"); found {
		s.down = slices.DeleteFunc(s.down, func(id string) bool { return id == node })
		if a.Active {
			s.down = append(s.down, node)
		}
	}
	now := time.Now()
	up := slices.DeleteFunc(peers.Members(), func(m cache.Member) bool { return slices.Contains(s.down, m.ID) })
	up = withReplicasFirst(up)
	turn := min(slices.IndexFunc(up, func(m cache.Member) bool { return m.Self }), maxTurns)
	if len(s.held) < queued { // else it is sent with those that were missed
		s.held = append(s.held, heldAlert{Alert: a, noticed: now, due: now.Add(time.Duration(turn) * turnDelay)})
	}
	return true
}

// withReplicasFirst moves the nodes without replicas to the end. They raise few of these alerts, so nobody should wait for them.
func withReplicasFirst(members []cache.Member) []cache.Member {
	var first, last []cache.Member
	for _, m := range members {
		if m.NoReplicas {
			last = append(last, m)
		} else {
			first = append(first, m)
		}
	}
	return append(first, last...)
}

// nextTurn returns a channel that fires when the first held alert is due.
func (s *Sender) nextTurn() <-chan time.Time {
	if len(s.held) == 0 {
		return nil
	}
	return time.After(time.Until(s.held[0].due))
}

// release delivers the first held alert, unless the chat has it.
func (s *Sender) release(ctx, sending context.Context) {
	a := s.held[0]
	s.held = s.held[1:]
	newest := s.newestReceipt(a)
	s.mu.Lock()
	outdated := s.missed[a.Name] != a.Alert
	s.mu.Unlock()
	if newest != nil && (newest.active == a.Active || outdated) {
		s.taken(a.Alert)
		return
	}
	s.deliver(ctx, sending, a.Alert)
	backoff.Sleep(ctx, s.spacing)
}

// receipt records that a node has delivered a state of an alert.
type receipt struct {
	topic  string
	active bool
	at     time.Time
}

// topicOf identifies an alert and its receiver, without revealing the URL.
func (s *Sender) topicOf(a cache.Alert) string {
	return fmt.Sprintf("%.3x", sha256.Sum256([]byte(a.Name+" "+string(s.to.URL))))
}

// String returns the topic, "+" or "-", and the Unix time in base 36. Another format needs another label.
func (r receipt) String() string {
	state := "-"
	if r.active {
		state = "+"
	}
	return r.topic + state + strconv.FormatInt(r.at.Unix(), 36)
}

func parseReceipt(text string) (_ receipt, ok bool) {
	i := strings.IndexAny(text, "+-")
	seconds, err := strconv.ParseUint(text[i+1:], 36, 40)
	if i < 0 || err != nil {
		return receipt{}, false
	}
	return receipt{topic: text[:i], active: text[i] == '+', at: time.Unix(int64(seconds), 0)}, true
}

// newestReceipt returns the last delivery of an alert by any node; nil if there was none lately.
func (s *Sender) newestReceipt(a heldAlert) (newest *receipt) {
	topic, since := s.topicOf(a.Alert), a.noticed.Add(-sameEvent)
	for _, m := range s.peersFor(a.Alert).Members() {
		for text := range strings.FieldsSeq(m.Labels[receiptLabel]) {
			if r, ok := parseReceipt(text); ok && r.topic == topic && r.at.After(since) && time.Until(r.at) < sameEvent {
				newest = &r
				since = r.at
			}
		}
	}
	return newest
}

// announce tells the other nodes that a shared alert was delivered.
func (s *Sender) announce(a cache.Alert) {
	peers := s.peersFor(a)
	if peers == nil {
		return
	}
	r := receipt{topic: s.topicOf(a), active: a.Active, at: time.Now()}
	s.receipts = slices.DeleteFunc(s.receipts, func(text string) bool { return strings.HasPrefix(text, r.topic) })
	s.receipts = append(s.receipts[max(0, len(s.receipts)-maxReceipts+1):], r.String())
	if err := peers.SetLabel(receiptLabel, strings.Join(s.receipts, " ")); err != nil {
		s.log.Warn("cannot tell other nodes that an alert was sent; they may send it too", "alert", a.Name, "error", err)
	}
}
