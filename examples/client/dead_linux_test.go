package client

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httptrace"
	"syscall"
	"testing"

	"github.com/distributedcache/cache"
)

// The kernel finds dead connections, in real time. So the test looks at the options of a real socket, and does not wait.
func TestDeadConnectionsEnd(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		_, _ = io.WriteString(w, `{"version": 1}`)
	}))
	defer server.Close()
	c, err := Open([]string{server.URL}, Options{TLS: server.Client().Transport.(*http.Transport).TLSClientConfig})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	for _, put := range []struct{ bytes, wantMs int }{{1, 5000}, {2 * largeBody, 15000}, {1, 5000}} {
		var ackMs, idleSeconds int
		// This hook runs after that of the client.
		ctx := httptrace.WithClientTrace(t.Context(), &httptrace.ClientTrace{GotConn: func(got httptrace.GotConnInfo) {
			_ = socketOf(got.Conn).Control(func(fd uintptr) {
				ackMs, _ = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout)
				idleSeconds, _ = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_KEEPIDLE)
			})
		}})
		if _, err := c.Put(ctx, cache.K("a", "b"), make([]byte, put.bytes)); err != nil || ackMs != put.wantMs || idleSeconds != 3 {
			t.Errorf("%d bytes: may be unacknowledged for %d ms, the first probe comes after %d s; %v", put.bytes, ackMs, idleSeconds, err)
		}
	}
}
