package mux_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

func TestCauseOf(t *testing.T) {
	ca := newCA(t)
	from, _ := secure(t, ca, "a")
	stranger, _ := secure(t, newCA(t), "b")
	misnamed, _ := open(t, mux.Config{TLS: fixed(load(t, ca, "c", "c.test"))}, mux.Limits{})
	other, _ := secure(t, ca, "d")
	other.Introduce("d")
	serve(t, other, mux.KindCalls, echo)
	frozen, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts connections, and nobody reads them
	if err != nil {
		t.Fatal(err)
	}
	defer frozen.Close()
	closed, _ := secure(t, ca, "e")
	_ = closed.Close()
	for target, want := range map[string]base.LinkCause{
		other.Addr():                  "",
		mux.Target("x", other.Addr()): base.LinkOtherNode,
		stranger.Addr():               base.LinkUntrusted,
		misnamed.Addr():               base.LinkOtherHost,
		closed.Addr():                 base.LinkRefused,
		frozen.Addr().String():        base.LinkStalled,
	} {
		timeout := time.Minute
		if want == base.LinkStalled {
			timeout = 300 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		conn, err := from.Dial(ctx, target, mux.KindCalls)
		if cancel(); err == nil {
			conn.Close()
		}
		if got := mux.CauseOf(err); got != want {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
}
