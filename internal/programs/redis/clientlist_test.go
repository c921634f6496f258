package redis

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// listedNames returns the names in a reply of CLIENT LIST, with - for none.
func (c *client) listedNames(options string) string {
	var names []string
	for _, match := range regexp.MustCompile(` name=(\S*)`).FindAllStringSubmatch(c.do("CLIENT LIST "+options), -1) {
		names = append(names, "-"+match[1])
	}
	return strings.Join(names, " ")
}

// tokenFor creates a role and returns the secret and the ID of a token for it.
func (s *testServer) tokenFor(t *testing.T, role string, rules ...cache.Rule) (secret, id string) {
	must(t, s.cache.Admin().PutRole(t.Context(), cache.Role{Name: role, Rules: rules}))
	secret, token, err := s.cache.Admin().CreateToken(t.Context(), role, []string{role}, time.Hour)
	must(t, err)
	return secret, token.ID
}

func TestClientList(t *testing.T) {
	s := start(t, Options{})
	worker, listener, c := s.dial(), s.dial(), s.dial()
	worker.run("CLIENT SETNAME worker => +OK\nSELECT 3 => +OK")
	listener.run("HELLO 3 SETNAME listener => {...}\nSUBSCRIBE news => >[...]\nPING => ...")
	s.dialSentinel().run("CLIENT SETNAME sentinel => +OK\nCLIENT LIST => -ERR unknown subcommand...")
	id := worker.do("CLIENT ID")
	line := fmt.Sprintf(`"id=%s addr=%s laddr=%s name=worker age=... flags=N db=3 resp=2\n"`, id, worker.LocalAddr(), worker.RemoteAddr())
	c.run("CLIENT LIST ID 999 " + id + " => " + line + `
		CLIENT LIST TYPE replica => ""
		CLIENT LIST TYPE other => -ERR Unknown client type 'other'
		CLIENT LIST ID x => -ERR Invalid client ID
		CLIENT LIST ID => -ERR syntax error`)
	worker.run("CLIENT INFO => " + line)
	c.check("all", c.listedNames(""), "-worker -listener -")
	c.check("normal", c.listedNames("TYPE normal"), "-worker -")
	c.check("subscribers", c.listedNames("TYPE pubsub"), "-listener")
}

func TestClientListHidesOtherRoles(t *testing.T) {
	dir := t.TempDir()
	opts := cache.Options{Security: cache.SecurityOptions{Audit: cache.AuditOptions{Dir: dir, Data: cache.AuditAll}}}
	s := serve(t, cachetest.Open(t, opts), Options{Auth: true, Audit: true})
	logIn := func(secret, name string) *client {
		c := s.dial()
		c.run("AUTH " + secret + " => +OK\nCLIENT SETNAME " + name + " => +OK")
		return c
	}
	own := cache.Rule{Range: cache.PrimaryPrefix("app:"), Allow: cache.MayRead | cache.MayWrite}
	app, appID := s.tokenFor(t, "app", own)
	other, _ := s.tokenFor(t, "other", own)
	watcher, _ := s.tokenFor(t, "watcher", cache.Rule{Range: cache.All(), Allow: cache.MayMonitor})
	first, second, stranger, monitor := logIn(app, "first"), logIn(app, "second"), logIn(other, "stranger"), logIn(watcher, "monitor")
	s.dial().run("CLIENT LIST => -NOAUTH ...")
	first.check("the same role", first.listedNames(""), "-first -second")
	first.check("by ID", first.listedNames("ID "+stranger.do("CLIENT ID")), "")
	monitor.check("monitor", monitor.listedNames(""), "-first -second -stranger -monitor -")
	second.run("RESET => +RESET")
	first.check("after RESET", first.listedNames(""), "-first")
	first.run("MEMORY USAGE app:a => nil\nMEMORY USAGE b => -NOPERM ...")
	must(t, s.cache.Admin().RevokeToken(t.Context(), appID))
	first.run("CLIENT LIST => -NOAUTH ...revoked.")
	must(t, s.cache.Close())
	if checks := auditedKeys(t, dir, "check"); len(checks) > 0 {
		t.Errorf("a permitted command was audited as %v", checks)
	}
}

func TestMemoryUsage(t *testing.T) {
	c := start(t, Options{}).dial()
	c.check("RPUSH", c.call(append([]string{"RPUSH", "list"}, numbered(1000, "%0100d")...)...), "1000")
	var bytes int
	if _, err := fmt.Sscan(c.do("MEMORY USAGE list SAMPLES 0"), &bytes); err != nil || bytes < 100_000 || bytes > 105_000 {
		t.Errorf("a list of 100,000 bytes uses %d: %v", bytes, err)
	}
	c.run(`
		MEMORY USAGE list => ` + fmt.Sprint(bytes) + `
		SET text 12345 => +OK
		MEMORY USAGE text => 9
		HSET h a 1 b 22 => 2
		MEMORY USAGE h SAMPLES 1 => 7
		EVAL "redis.call('sadd', 's', 'a'); return redis.call('memory', 'usage', 's') > 0" 0 => 1
		SELECT 1 => +OK
		MEMORY USAGE text => nil
		MEMORY USAGE => -ERR wrong number of arguments for 'memory|usage' command
		MEMORY USAGE h SAMPLES => -ERR syntax error
		MEMORY USAGE h SAMPLES -1 => -ERR syntax error
		MEMORY USAGE h SAMPLES x => -ERR value is not an integer or out of range
		MEMORY DOCTOR => -ERR unknown subcommand 'DOCTOR'. Try MEMORY HELP.`)
}
