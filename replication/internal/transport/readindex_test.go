package transport

import (
	"net"
	"slices"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/config"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestLeaseFlags(t *testing.T) {
	queries := []ReadIndexQuery{{Group: 3, Replica: 2, Term: 7, Lease: true}, {Group: 4, Replica: 1, Term: 8, Follower: true, Lease: true}}
	buf := AppendReadIndexQueries(nil, queries)
	testkit.Golden(t, "lease_queries_v1", buf)
	if got, err := DecodeReadIndexQueries(buf); err != nil || !slices.Equal(got, queries) {
		t.Errorf("queries: %v, %v", got, err)
	}
	buf[len(buf)-1] |= 4
	if _, err := DecodeReadIndexQueries(buf); err == nil {
		t.Error("an unknown flag was accepted")
	}

	replies := []ReadIndexReply{{OK: true, Index: 9, Lease: true}, {OK: true}}
	buf = AppendReadIndexReplies(nil, replies)
	testkit.Golden(t, "lease_replies_v1", buf)
	if got, err := DecodeReadIndexReplies(buf); err != nil || !slices.Equal(got, replies) {
		t.Errorf("replies: %v, %v", got, err)
	}
}

// A node that has restarted reads no message until the promises of its previous process have expired.
func TestReceiveFrom(t *testing.T) {
	if testkit.Simulate(t, TestReceiveFrom) {
		return
	}
	from := time.Now().Add(time.Second)
	h := New(Config{ReceiveFrom: from}).Create(config.NodeHostConfig{}, nil, nil).(*hostTransport)
	defer h.Close()
	near, far := net.Pipe()
	defer far.Close()
	go h.serveMessages(near)
	if _, err := far.Write([]byte{0}); err != nil || !time.Now().Equal(from) {
		t.Errorf("the first byte was read %v early: %v", time.Until(from), err)
	}
}
