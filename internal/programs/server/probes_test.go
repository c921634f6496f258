package server

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"
)

// TestProbesAreAnsweredAmongIdleConnections: scrapers and health checkers keep connections open, or never send a request.
func TestProbesAreAnsweredAmongIdleConnections(t *testing.T) {
	t.Parallel()
	cfg, err := parseConfig([]string{"--port=0", "--metrics-port=0", "--shards=1", "--data-dir=" + t.TempDir(), "--backup-root=" + t.TempDir()}, environment())
	if err != nil {
		t.Fatal(err)
	}
	p, stop := startServe(t, cfg)
	defer func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	}()
	for i := range 4 * metricsConnections {
		conn, err := net.Dial("tcp", p.metrics.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if silent := i%2 == 0; silent {
			continue
		}
		_ = conn.SetDeadline(time.Now().Add(idleTimeout / 2)) // before idle connections end by themselves
		_, _ = fmt.Fprint(conn, "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n")
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("probe %d: %v, %v", i, resp, err)
		}
	}
}
