//go:build linux

package clients

import (
	"fmt"
	"sync"
	"testing"

	"github.com/gomodule/redigo/redis"
)

// anyReceivers replaces the reply of PUBLISH, which lags behind the subscriptions of other servers.
const anyReceivers = "some"

// source is a channel, as one server publishes to it. Its messages must arrive in commit order.
type source struct {
	channel string
	server  int
}

// publication is an acknowledged message.
type publication struct {
	source
	number int64 // among the commits that have published to the channel
}

// notePublication records the message of a step that has published one, and hides the number of its receivers.
func (c *historyClient) notePublication(s step, reply any) {
	last := s.commands[len(s.commands)-1]
	if last[0] != "PUBLISH" {
		return
	}
	replies := reply.([]any)
	replies[1] = anyReceivers
	c.mu.Lock()
	defer c.mu.Unlock()
	c.published[last[2]] = publication{source{last[1], c.server % len(c.nodes)}, replies[0].(int64)}
}

// subscribe starts a subscriber on each server, which listens until its server is killed or the result is called.
func (h *history) subscribe(t *testing.T) (unsubscribe func()) {
	var listeners sync.WaitGroup
	conns := make([]redis.PubSubConn, len(h.nodes))
	h.heard = make([][]string, len(h.nodes))
	for i := range conns {
		conn, err := h.dial(i, 0)
		must(t, err)
		t.Cleanup(func() { _ = conn.Close() })
		_, err = conn.Do("PSUBSCRIBE", "k*")
		must(t, err)
		conns[i].Conn = conn
		listeners.Go(func() { h.heard[i] = h.listen(conns[i]) })
	}
	return func() {
		for _, conn := range conns {
			_ = conn.PUnsubscribe() // listen reports a failure
		}
		listeners.Wait()
	}
}

// listen returns the IDs of the messages that arrive before the subscription ends.
func (h *history) listen(conn redis.PubSubConn) (ids []string) {
	for {
		switch received := conn.Receive().(type) {
		case redis.Message:
			ids = append(ids, h.describe(received.Data))
		case error:
			if !h.faults {
				h.violation("a subscriber of a healthy server failed: %v", received)
			}
			return ids
		default:
			return ids
		}
	}
}

// checkMessages returns what is wrong with the messages that the subscribers have received.
func (h *history) checkMessages() (violations []string) {
	for subscriber, ids := range h.heard {
		seen, latest, acknowledged := map[string]bool{}, map[source]int64{}, 0
		for _, id := range ids {
			if seen[id] {
				violations = append(violations, fmt.Sprintf("subscriber %d received %s twice", subscriber, id))
			}
			seen[id] = true
			p, known := h.published[id]
			if !known {
				continue
			}
			acknowledged++
			if p.number < latest[p.source] {
				violations = append(violations, fmt.Sprintf("message %d of %v arrived after %d", p.number, p.source, latest[p.source]))
			}
			latest[p.source] = p.number
		}
		if !h.faults && acknowledged != len(h.published) {
			violations = append(violations, fmt.Sprintf("subscriber %d received %d of %d acknowledged messages", subscriber, acknowledged, len(h.published)))
		}
	}
	return violations
}
