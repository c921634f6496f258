package server

import (
	"bufio"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/identitytest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// BenchmarkTokenKinds compares the CPU time of a GET with the cache's own token and with an OIDC token of about 1 KiB.
// The two take turns on one connection. The time includes a minimal client.
func BenchmarkTokenKinds(b *testing.B) {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	store := cachetest.Open(b, cache.Options{})
	check(store.Admin().PutRole(b.Context(), cache.Role{Name: "teller", Rules: []cache.Rule{{Allow: cache.MayRead}}}))
	own, _, err := store.Admin().CreateToken(b.Context(), "payments", []string{"teller"}, 0)
	check(err)
	_, err = store.Put(b.Context(), cache.K("account-1", "balance"), make([]byte, 256))
	check(err)
	issuer := identitytest.StartIssuer(b)
	s := &server{as: store.AsFrom, asIdentity: store.AsIdentity, instruments: instruments.New(), log: slog.New(slog.DiscardHandler)}
	s.memory = memory.NewBudget(memory.DefaultBytes)
	s.config = config{auth: true, requestTimeout: time.Minute, identitiesFile: filepath.Join(b.TempDir(), "identities.yaml")}
	check(os.WriteFile(s.identitiesFile, []byte("oidc: ["+mockEntry(issuer)+"]"), 0o600))
	check(s.openIdentities())
	defer s.identities.Close()
	s.opened.Store(true)
	listening := httptest.NewServer(s.handler())
	defer listening.Close()
	conn, err := net.Dial("tcp", listening.Listener.Addr().String())
	check(err)
	defer conn.Close()

	const turn = 200
	answers := bufio.NewReader(conn)
	tokens := [2]string{own, issuer.Token(identitytest.Claims{"padding": strings.Repeat("x", 580)})}
	var spent [2]time.Duration
	for b.Loop() {
		for kind, token := range tokens {
			request := fmt.Appendf(nil, "GET %s HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n", loginPath, token)
			began, _ := testkit.Usage()
			for range turn {
				_, err := conn.Write(request)
				check(err)
				if status, err := readAnswer(answers); status != 200 {
					b.Fatal(status, err)
				}
			}
			ended, _ := testkit.Usage()
			spent[kind] += ended - began
		}
	}
	b.ReportMetric(float64(spent[0])/float64(b.N*turn), "own-ns/get")
	b.ReportMetric(float64(spent[1])/float64(spent[0]), "oidc/own")
}
