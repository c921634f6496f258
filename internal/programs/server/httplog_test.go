package server

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"
)

func TestTCPHealthChecksLogNoWarning(t *testing.T) {
	var log bytes.Buffer
	closed := make(chan struct{}, 1)
	https := httptest.NewUnstartedServer(nil)
	https.Config = newHTTPServer(http.NotFoundHandler(), time.Second, slog.New(slog.NewTextHandler(&log, nil)))
	https.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateClosed {
			closed <- struct{}{}
		}
	}
	https.StartTLS()
	defer https.Close()
	for _, c := range []struct {
		linger   int // 0 resets the connection
		send     string
		warnings int
	}{{-1, "", 0}, {0, "", 0}, {-1, "this is not TLS", 1}} {
		conn, err := net.DialTCP("tcp", nil, https.Listener.Addr().(*net.TCPAddr))
		if err != nil {
			t.Fatal(err)
		}
		_ = conn.SetLinger(c.linger)
		_, _ = io.WriteString(conn, c.send)
		_ = conn.Close()
		<-closed
		if strings.Count(log.String(), "\n") != c.warnings {
			t.Errorf("%+v: the log has %q", c, &log)
		}
	}
}
