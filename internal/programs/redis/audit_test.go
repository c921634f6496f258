package redis

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security/audit"
)

// auditedKeys returns, by subject and outcome, the keys of one kind of call in an audit log.
func auditedKeys(t *testing.T, dir, call string) map[string][]string {
	keys := map[string][]string{}
	must(t, filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(path)
		for line := range strings.Lines(string(text)) {
			var r audit.Record
			if json.Unmarshal([]byte(line), &r) == nil && r.Do == call {
				keys[r.Who+" "+r.Outcome] = append(keys[r.Who+" "+r.Outcome], r.Keys...)
			}
		}
		return err
	}))
	return keys
}

func TestCallersShareATransactionAndAreEachAuditedAndChecked(t *testing.T) {
	if testkit.Simulate(t, TestCallersShareATransactionAndAreEachAuditedAndChecked) {
		return
	}
	dir := t.TempDir()
	opts := cache.Options{Security: cache.SecurityOptions{Audit: cache.AuditOptions{Dir: dir, Data: cache.AuditAll}}}
	s := serve(t, cachetest.Open(t, opts), Options{Auth: true, Audit: true})
	admin := s.cache.Admin()
	must(t, admin.PutRole(t.Context(), cache.Role{Name: "app", Rules: []cache.Rule{{Allow: cache.MayRead | cache.MayWrite}}}))
	const callers = 9
	clients, tokens := make([]*client, callers), make([]cache.Token, callers)
	for i := range clients {
		secret, token, err := admin.CreateToken(t.Context(), fmt.Sprint("machine", i), []string{"app"}, time.Hour)
		must(t, err)
		clients[i], tokens[i] = s.dial(), token
		clients[i].run("AUTH " + secret + " => +OK")
	}
	// together makes the clients wait for the key in their order, so that they form one group.
	together := func(lines func(i int) string) {
		holder := &waiter{}
		s.hotKeys.join(holder, lane{identity: s.allConns()[0].identity}, []keyHash{hashOf("q")})
		var running sync.WaitGroup
		for i, c := range clients {
			running.Go(func() { c.pipeline(lines(i)) })
			time.Sleep(time.Millisecond)
		}
		s.hotKeys.leave([]*waiter{holder})
		running.Wait()
	}
	together(func(i int) string {
		return []string{"RPOP q => nil", "LPUSH q job => 1", "RPOP q => \"job\""}[i%3] + fmt.Sprintf("\nSET own%d v => +OK", i)
	})
	if n := s.opStats(t, "update").Count; n != 1 {
		t.Errorf("%d transactions", n)
	}
	must(t, admin.RevokeToken(t.Context(), tokens[4].ID))
	together(func(i int) string {
		if i == 4 {
			return "LPUSH q revoked => -NOAUTH ..."
		}
		return "LREM q 0 revoked => 0"
	})
	must(t, s.cache.Close())

	keys := auditedKeys(t, dir, "update")
	for i := range callers {
		want := []string{fmt.Sprintf("own%d:", i), "q:"}
		if i%3 == 0 { // it found the queue empty
			want = want[:1]
		}
		if got := slices.Sorted(slices.Values(keys[fmt.Sprint("machine", i, " applied")])); !slices.Equal(got, want) {
			t.Errorf("machine%d wrote %v, want %v", i, got, want)
		}
		if read := keys[fmt.Sprint("machine", i, " read")]; !slices.Contains(read, "q:") {
			t.Errorf("machine%d read %v", i, read)
		}
	}
}
