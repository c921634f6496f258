package server

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
)

// BenchmarkREST sends requests over 64 connections to a server in a process of its own.
func BenchmarkREST(b *testing.B) {
	const clients, keys = 64, 1000
	p := servertest.Standalone(b, serverBinary(b), b.TempDir())
	defer p.Stop(os.Interrupt)
	host := strings.TrimPrefix(p.API(), "http://")
	value := bytes.Repeat([]byte("v"), 256)
	path := func(i int) string { return fmt.Sprintf("/api/kv/customer%%2F%d/balance", i%keys) }
	put := func(i int) []byte {
		return fmt.Appendf(nil, "PUT %s HTTP/1.1\r\nHost: %s\r\nContent-Length: %d\r\n\r\n%s", path(i), host, len(value), value)
	}
	get := func(i int) []byte { return fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: %s\r\n\r\n", path(i), host) }
	for _, c := range []struct {
		name    string
		request func(int) []byte
	}{{"put", put}, {"get", get}} {
		b.Run(c.name, func(b *testing.B) {
			var next atomic.Int64
			var all sync.WaitGroup
			for range clients {
				conn, err := net.Dial("tcp", host)
				if err != nil {
					b.Fatal(err)
				}
				defer conn.Close()
				all.Go(func() {
					answers := bufio.NewReader(conn)
					for i := next.Add(1); i <= int64(b.N); i = next.Add(1) {
						if _, err := conn.Write(c.request(int(i))); err != nil {
							b.Error(err)
							return
						}
						if status, err := readAnswer(answers); err != nil || status != 200 && status != 404 {
							b.Errorf("status %d, %v", status, err)
							return
						}
					}
				})
			}
			all.Wait()
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "requests/s")
		})
	}
}

// readAnswer reads an answer of HTTP/1.1 whose length is given. http.ReadResponse would cost as much
// as the server does.
func readAnswer(r *bufio.Reader) (status int, _ error) {
	length := 0
	for first := true; ; first = false {
		line, err := r.ReadSlice('\n')
		if err != nil {
			return 0, err
		}
		text := strings.TrimSpace(string(line))
		name, rest, _ := strings.Cut(text, " ")
		switch {
		case text == "":
			_, err := r.Discard(length)
			return status, err
		case first:
			code, _, _ := strings.Cut(rest, " ")
			status, err = strconv.Atoi(code)
		case strings.EqualFold(name, "Content-Length:"):
			length, err = strconv.Atoi(rest)
		}
		if err != nil {
			return 0, fmt.Errorf("%q: %w", text, err)
		}
	}
}
