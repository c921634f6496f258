package redis

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// fill creates the list l, the set s and the sorted set z under a prefix, each with n elements.
func (c *client) fill(prefix string, n int) {
	c.t.Helper()
	members := strings.Join(numbered(n, "m%04d"), " ")
	c.run(fmt.Sprintf("RPUSH %sl %s => %d", prefix, members, n))
	c.run(fmt.Sprintf("SADD %ss %s => %d", prefix, members, n))
	c.run(fmt.Sprintf("ZADD %sz %s => %d", prefix, strings.Join(numbered(n, "%d m%04[1]d"), " "), n))
}

func (c *client) wantFilled(prefix string, n int) {
	c.t.Helper()
	for _, read := range []string{"LRANGE %sl 0 -1", "SMEMBERS %ss", "ZRANGE %sz 0 -1"} {
		c.run(fmt.Sprintf(read+" => %q", prefix, numbered(n, "m%04d")))
	}
}

// awaitSweeps waits until dead pages and their records are gone.
func awaitSweeps() { time.Sleep(testTimeout + 3*sweepInterval) }

func TestLeftoverPagesAreHiddenAndSwept(t *testing.T) {
	if testkit.Simulate(t, TestLeftoverPagesAreHiddenAndSwept) {
		return
	}
	s := startPaged(t, Options{})
	c := s.dial()
	for _, prefix := range []string{"a", "b", "c", "live"} {
		c.fill(prefix, 100)
	}
	before := s.opStats(t, "update").Keys
	c.run("DEL al as bs bz cl cs cz livel lives livez => 10\nPEXPIRE az 1 => 1\nSET bl text => +OK")
	if n := s.opStats(t, "update").Keys - before; n > 33 {
		t.Errorf("DEL and PEXPIRE of 11 keys touched %d items", n)
	}
	c.fill("live", 50)
	time.Sleep(time.Second)
	const listing = `["bl" "bs" "bz" "livel" "lives" "livez"]`
	const hidden = `
		EXISTS al az => 0
		TYPE al => +none
		TTL az => -2
		DEL al => 0
		HGETALL al => []
		LLEN al => 0
		LLEN bz => -WRONGTYPE ...
		HKEYS bs => ["a" "\xff\xff"]
		HSCAN bs 0 => ["0" ["a" "1" "\xff\xff" "2"]]
		DBSIZE => 6
		DC.SCAN a "" b "" LIMIT 1000 => ["" []]
		EVAL "return redis.call('scan', 0)[2]" 0 => ` + listing + `
		KEYS * => ` + listing
	c.run(`HSET bs a 1 "\xff\xff" 2 => 2` + "\n" + `HSET bz "\xff\xff" 1 => 1` + hidden)
	c.check("SCAN", fmt.Sprintf("%q", scanAround(t, "SCAN %s COUNT 1", c)), listing)
	awaitSweeps()
	c.run(hidden)
	c.wantFilled("live", 50)
	s.wantStored(t, "a", 0)
	s.wantStored(t, "b", 4)
	s.wantStored(t, collection.Registry, 3)

	c.run("LTRIM livel 0 0 => +OK")
	awaitSweeps()
	s.wantStored(t, "livel", 1)
	c.run("RPUSH livel a b c d e f g h i => 10\nRENAME lives t => +OK\nRENAME t lives => +OK\nDEL livel lives livez bl bs bz => 6")
	awaitSweeps()
	s.wantStored(t, "", 0)
}

// An import merges items, so it can leave a collection and a hash under one key.
func TestKeyCommandsCoverFieldsNextToACollection(t *testing.T) {
	if testkit.Simulate(t, TestKeyCommandsCoverFieldsNextToACollection) {
		return
	}
	s := startPaged(t, Options{})
	c := s.dial()
	c.fill("", 100)
	for _, key := range []string{"l", "s", "z"} {
		_, err := s.cache.MultiPut(t.Context(), []cache.Op{
			cache.PutOp(cache.K(key, "a"), nil),
			cache.PutOp(cache.K(key, "\xff\xff"), nil),
		})
		must(t, err)
	}
	c.run(`
		DEL l => 1
		PEXPIRE s 100 => 1
		RENAME z moved => +OK`)
	time.Sleep(time.Second)
	c.run(`
		EXISTS l s z => 0
		ZCARD moved => 100
		HKEYS moved => ["a" "\xff\xff"]`)
}

func TestSweeperRespectsALease(t *testing.T) {
	if testkit.Simulate(t, TestSweeperRespectsALease) {
		return
	}
	s, g := start(t, Options{}), newGeneration()
	list := collection.New(collection.List, g, collection.Options{})
	list.Insert(0, make([]byte, 5000))
	page := list.Changes()[0]
	_, err := s.cache.MultiPut(t.Context(), []cache.Op{
		cache.PutOp(cache.K(collection.Registry, "k"), nil),
		cache.PutOp(cache.K("k", g.Lease()), nil, cache.TTL(6*time.Minute)),
		cache.PutOp(cache.K("k", page.Secondary), page.Value),
	})
	must(t, err)
	awaitSweeps()
	s.wantStored(t, "", 3)
	s.dial().run("KEYS * => []")
	awaitSweeps()
	s.wantStored(t, "", 0)
}

func TestCollectionLimits(t *testing.T) {
	s := serve(t, cachetest.Open(t, cache.Options{Limits: cache.LimitOptions{MaxBatchOps: 10, MaxValueBytes: 20_000}}), Options{})
	c, large := s.dial(), strings.Repeat("x", 10_000)
	for i := range 12 {
		c.check("SADD", c.call("SADD", "s", fmt.Sprint(large, i)), "1")
	}
	c.check("many small elements", c.call(append([]string{"RPUSH", "l"}, numbered(500, "%d")...)...), "500")
	c.check("more pages than a transaction takes", c.call(append([]string{"RPUSH", "l"}, numbered(5000, "%d")...)...), "5500")
	c.check("too large", c.call("RPUSH", "l", "a", large+large+"x"), "-ERR ...20000...")
	for _, command := range [][]string{{"SET", "k"}, {"APPEND", "k"}, {"MSET", "k"}, {"DC.PUT", "k", ""}} {
		c.check(command[0], c.call(append(command, collection.Marker)...), "-ERR ...reserved for collections")
	}
	c.check("HSET", c.call("HSET", "k", collection.Marker, "v"), "-ERR ...reserved for collections")
	c.pipeline(`
		RENAME s moved => +OK
		SUNIONSTORE s moved => 12
		SPOP moved 12 => [...]
		MSET 1 v 2 v 3 v 4 v 5 v 6 v 7 v 8 v 9 v 10 v 11 v => -ERR ...at most 10...
		SRANDMEMBER s -9223372036854775807 => -ERR ...64 MiB...
		LPUSH "" a => -ERR ...at least 1 byte
		SCARD s => 12
		LLEN l => 5500
		EVAL "return redis.call('expire', 's', 100) + redis.call('del', 's')" 0 => 2
		KEYS * => ["l"]`)
	must(t, s.cache.DeleteRange(t.Context(), pagesOf("l")))
	c.run("LRANGE l 0 -1 => -ERR ...is missing...\nRPOP l => -ERR ...is missing...\nLLEN l => 5500\nDEL l => 1")
}

func TestCollectionsWaitForFinalization(t *testing.T) {
	s := serve(t, cachetest.Open(t, cachetest.WithFormat(t, 4, cache.Options{Dir: t.TempDir()})), Options{})
	s.dial().pipeline(`
		LPUSH l ` + strings.Repeat("x", 5000) + ` => -ERR ...finalize'
		SADD s a => -ERR ...finalize'
		EVAL "redis.pcall('zadd', 'z', 1, 'a')" 0 => -ERR ...finalize'
		LPOP l => nil`)
	s.wantStored(t, "", 0)
}

func TestSetsAreSampledAndScanned(t *testing.T) {
	c := startPaged(t, Options{}).dial()
	c.fill("", 60)
	all := numbered(60, "m%04d")
	c.check("SSCAN", fmt.Sprint(scanAround(t, "SSCAN s %s COUNT 7", c)), fmt.Sprint(all))
	c.check("ZSCAN", fmt.Sprint(scanAround(t, "ZSCAN z %s COUNT 3 MATCH m001*", c)), fmt.Sprint(numbered(10, "m001%d 1%[1]d")))
	var removed []string
	for cursor := ""; cursor != "0"; { // as tagged caches do
		page := words(c.call("ZSCAN", "z", cmp.Or(cursor, "0")))
		cursor = page[0]
		for pair := range slices.Chunk(page[1:], 2) {
			removed = append(removed, pair[0])
			c.call("ZREM", "z", pair[0])
		}
	}
	c.check("removed while scanning", fmt.Sprint(removed), fmt.Sprint(all))
	popped := slices.Concat(words(c.do("SPOP s 40")), words(c.do("SPOP s")), words(c.do("SRANDMEMBER s 100")))
	if slices.IsSorted(popped[:40]) || !slices.Equal(slices.Sorted(slices.Values(popped)), all) {
		t.Errorf("popped %v", popped)
	}
}

func TestCollectionsAreEvictedWhole(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCollectionsAreEvictedWhole) {
		return
	}
	s := serve(t, cachetest.Open(t, cache.Options{
		Limits: cache.LimitOptions{MaxBatchOps: 10}, Eviction: []cache.EvictionRule{{All: true, MaxBytes: 200_000}},
	}), Options{})
	c, r, evictions := s.dial(), testkit.Rand(t), 0
	lengths := map[string]int{}
	for range 500 {
		key := fmt.Sprint("list", r.IntN(4))
		lengths[key]++
		if reply := c.call("RPUSH", key, strings.Repeat("x", 2500)); reply == "1" && lengths[key] > 1 {
			lengths[key] = 1
			evictions++
		} else {
			c.check("length", reply, fmt.Sprint(lengths[key]))
		}
		time.Sleep(50 * time.Millisecond)
		c.check("all pages", c.call("LPOS", key, strings.Repeat("x", 2000)), "nil")
	}
	if evictions < 3 {
		t.Errorf("%d evictions", evictions)
	}
}

func TestCollectionsWithNarrowTokens(t *testing.T) {
	if testkit.Simulate(t, TestCollectionsWithNarrowTokens) {
		return
	}
	const use = cache.MayRead | cache.MayWrite
	s := startPaged(t, Options{Auth: true})
	app := s.logIn(t, "app", cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(2) + "app:"), Allow: use})
	app.run("SELECT 2 => +OK")
	app.fill("app:", 30)
	app.run(`
		RPOPLPUSH app:l other => -NOPERM ...
		SUNIONSTORE app:s other => -NOPERM ...
		BLPOP app:empty other 0 => -NOPERM ...
		PUBSUB CHANNELS => -NOPERM ...
		PUBSUB NUMSUB other => -NOPERM ...`)
	app.wantFilled("app:", 30)
	app.run("DEL app:l app:s app:z => 3\nKEYS app:* => []")
	s.logIn(t, "fields", cache.Rule{Range: cache.Primary("h").Prefix("public"), Allow: use}).run("HGET h public => nil\nHDEL h public => 0")

	for prefix, want := range map[string]error{"_": cache.ErrPermission, collection.Registry: nil} {
		must(t, s.cache.Admin().PutRole(t.Context(), cache.Role{Name: "r", Rules: []cache.Rule{{Range: cache.PrimaryPrefix(prefix), Allow: use}}}))
		session, err := s.cache.AsPrincipal(t.Context(), cache.Principal{Name: "p", Roles: []string{"r"}})
		must(t, err)
		if _, err := session.Get(t.Context(), cache.K(collection.Registry, DatabasePrefix(2)+"app:l")); !errors.Is(err, want) {
			t.Errorf("reading the registry with a rule for %s: %v", prefix, err)
		}
	}

	app.startBlocking("BLPOP app:q 0")
	awaitSweeps() // the token expires
	s.wantStored(t, "", 0)
	s.logIn(t, "all", cache.Rule{Allow: use}).run("SELECT 2 => +OK\nRPUSH app:q job => 1\nLLEN app:q => 1")
	app.expect("-NOAUTH ...")
}

func TestNotifications(t *testing.T) {
	if testkit.Simulate(t, TestNotifications) {
		return
	}
	s := startPaged(t, Options{Auth: true})
	c := s.logIn(t, "writer", cache.Rule{Allow: cache.MayRead | cache.MayWrite})
	wide := s.logIn(t, "wide", cache.Rule{Allow: cache.MayRead})
	narrow := s.logIn(t, "narrow", cache.Rule{Range: cache.PrimaryPrefix(DatabasePrefix(1) + "app:"), Allow: cache.MayRead})
	wide.run(`
		CONFIG GET notify-keyspace-events => ["notify-keyspace-events" "Egx"]
		CONFIG SET notify-keyspace-events Ex => +OK
		CONFIG SET notify-keyspace-events KEA => -ERR ...only the flags Egx...
		SUBSCRIBE __keyevent@0__:set => ["subscribe" "__keyevent@0__:set" 1]
		PSUBSCRIBE __keyspace@0__:* => ["psubscribe" "__keyspace@0__:*" 2]
		PSUBSCRIBE * => [...]
		PSUBSCRIBE __key*__:* => [...]`)
	narrow.run("SUBSCRIBE __keyevent@1__:expired => [...]\nSUBSCRIBE __keyevent@1__:del => [...]")
	c.run("SET k v => +OK\nDEL k => 1\nSELECT 1 => +OK")
	c.fill("app:", 30)
	c.run("SET secret v => +OK\nDEL secret => 1\nLPOP app:l 30 => [...]\nPEXPIRE app:z 10 => 1")
	for _, event := range []string{`0__:del" "k"`, `1__:del" "secret"`, `1__:del" "app:l"`, `1__:expired" "app:z"`} {
		wide.expect(`["pmessage" "__key*__:*" "__keyevent@` + event + "]")
		if strings.Contains(event, "app:") {
			narrow.expect(`["message" "__keyevent@` + event + "]")
		}
	}
	awaitSweeps()
	wide.run("RESET => +RESET")
	narrow.run("RESET => +RESET")
	time.Sleep(time.Minute)
	s.channels.mu.Lock()
	defer s.channels.mu.Unlock()
	if len(s.channels.feeds) > 0 {
		t.Errorf("watches remain: %v", s.channels.feeds)
	}
}

func TestCollectionsSurviveARestore(t *testing.T) {
	if testkit.Simulate(t, TestCollectionsSurviveARestore) {
		return
	}
	archive, err := cache.DirStore(t.TempDir())
	must(t, err)
	opts := cache.Options{Dir: t.TempDir(), Shards: 2, Archive: cache.ArchiveOptions{Store: archive}}
	c := serve(t, cachetest.Open(t, opts), Options{}).dial()
	c.fill("live", 500)
	c.fill("dead", 500)
	c.run("DEL deadl deads deadz => 3")
	time.Sleep(10 * time.Second)
	opts = cache.Options{Dir: t.TempDir()}
	_, err = cache.RestoreArchive(t.Context(), archive, opts, cache.ArchiveRestoreOptions{})
	must(t, err)
	restored := serve(t, cachetest.Open(t, opts), Options{})
	restored.dial().run("DBSIZE => 3")
	time.Sleep(2 * sweepInterval)
	restored.wantStored(t, "dead", 0)
	restored.dial().wantFilled("live", 500)
}

func TestCollectionsSurviveASwitchover(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestCollectionsSurviveASwitchover) {
		return
	}
	archive, err := cache.DirStore(t.TempDir())
	must(t, err)
	open := func(standby bool) *testServer {
		return serve(t, cachetest.Open(t, cache.Options{
			Dir: t.TempDir(), Shards: 2, Archive: cache.ArchiveOptions{Store: archive}, Standby: cache.StandbyOptions{Bootstrap: standby, Reads: true},
		}), Options{})
	}
	primary := open(false)
	primary.dial().fill("base", 500)
	time.Sleep(10 * time.Second)
	standby := open(true)
	for _, prefix := range []string{"there", "back"} {
		c := primary.dial()
		c.fill(prefix, 600)
		c.fill("dead", 500)
		c.run(fmt.Sprintf("LTRIM %sl 0 299 => +OK\nZREMRANGEBYRANK %[1]sz 300 -1 => 300\nDEL deadl deads deadz => 3", prefix))
		c.call(append([]string{"SREM", prefix + "s"}, numbered(600, "m%04d")[300:]...)...)
		_, err = primary.cache.Admin().Demote(t.Context())
		must(t, err)
		_, err = standby.cache.Admin().Promote(t.Context(), cache.PromoteOptions{})
		must(t, err)
		primary, standby = standby, primary
		time.Sleep(sweepInterval + 10*time.Second)
		for _, site := range []*testServer{primary, standby} {
			site.wantStored(t, "dead", 0)
			site.dial().wantFilled("base", 500)
			site.dial().wantFilled(prefix, 300)
		}
	}
}
