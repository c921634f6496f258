package faultnet_test

import (
	"bufio"
	"io"
	"net"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/mux"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestRoundTripsDifferByPair(t *testing.T) {
	if testkit.Simulate(t, TestRoundTripsDifferByPair) {
		return
	}
	n := newNet(t)
	n.Route()
	n.SetBandwidth(1 << 30) // bytes arrive without frames
	for peer, roundTrip := range map[string]time.Duration{"near": 2 * time.Millisecond, "far": 30 * time.Millisecond} {
		n.SetRoundTrip("a", peer, roundTrip)
		if _, err := n.Node(peer).Serve(mux.KindCalls, func(c net.Conn) { _, _ = io.Copy(c, c) }); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		c, err := n.Node("a").Dial(t.Context(), peer, mux.KindCalls)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte{1}); err != nil {
			t.Fatal(err)
		}
		if _, err := bufio.NewReader(c).ReadByte(); err != nil {
			t.Fatal(err)
		}
		if took := time.Since(began); took != 4*roundTrip {
			t.Errorf("a handshake and an echo with %s took %v, want four round trips of %v", peer, took, roundTrip)
		}
	}
}
