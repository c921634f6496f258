package redis

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// startCluster serves the first node of a new cluster. Its commits take simulated time, so SETs that arrive meanwhile wait for each other.
func startCluster(t *testing.T, nodes int, opts Options, tune ...func(*cache.Options)) *testServer {
	s := serve(t, cachetest.NewNetwork(t).Cluster(nodes, tune...)[0], opts)
	time.Sleep(10 * time.Second)
	return s
}

// atOnce runs each line on a connection of its own, all at the same moment. The connections have run setUp before.
func (s *testServer) atOnce(setUp string, lines ...string) {
	clients := make([]*client, len(lines))
	for i := range clients {
		clients[i] = s.dial()
		clients[i].run(setUp)
	}
	var running sync.WaitGroup
	for i, c := range clients {
		running.Go(func() { c.run(lines[i]) })
	}
	running.Wait()
}

// formatted returns format with each number below n.
func formatted(n int, format string) []string {
	all := make([]string, n)
	for i := range all {
		all[i] = fmt.Sprintf(format, i)
	}
	return all
}

const anonymously = "PING => +PONG"

// commitsOf groups the keys with a prefix by the version that wrote them.
func (s *testServer) commitsOf(t *testing.T, prefix string) map[cache.Version][]cache.Key {
	commits := map[cache.Version][]cache.Key{}
	for item, err := range s.cache.RangeScan(t.Context(), cache.PrimaryPrefix(prefix)) {
		must(t, err)
		commits[item.Version] = append(commits[item.Version], item.Key)
	}
	return commits
}

func TestSetsOfConnectionsShareABatch(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSetsOfConnectionsShareABatch) {
		return
	}
	s := startCluster(t, 3, Options{})
	var lines []string
	for i := range 30 {
		lines = append(lines, fmt.Sprintf("SET k%d v%d EX %d => +OK", i, i, 1000+i))
	}
	s.atOnce(anonymously, lines...)
	if commits := s.commitsOf(t, "k"); len(commits) != 2 {
		t.Errorf("%d commits, want one for the first SET and one for the others", len(commits))
	}
	c := s.dial()
	for i := range lines {
		c.run(fmt.Sprintf("GET k%d => \"v%d\"\nTTL k%d => %d", i, i, i, 1000+i))
	}
	c.pipeline("SET p1 old EX 100 => +OK\nSETEX p2 100 v => +OK\nSET p1 new => +OK")
	c.run("GET p1 => \"new\"\nTTL p1 => -1\nTTL p2 => 100")
	if commits := s.commitsOf(t, "p"); len(commits) != 1 {
		t.Errorf("a pipeline took %d commits", len(commits))
	}
}

func TestEachRaftGroupHasItsOwnBatch(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestEachRaftGroupHasItsOwnBatch) {
		return
	}
	s := startCluster(t, 6, Options{})
	s.atOnce(anonymously, formatted(120, "SET k%d v => +OK")...)
	groups, keys := map[int]int{}, 0
	for _, commit := range s.commitsOf(t, "k") {
		keys += len(commit)
		seen := map[int]bool{} // groups count their versions independently, so they can use the same
		for _, key := range commit {
			seen[s.cache.GroupOf(key)] = true
		}
		for group := range seen {
			groups[group]++
		}
	}
	if keys != 120 || len(groups) < 2 {
		t.Fatalf("%d keys in %d groups", keys, len(groups))
	}
	for group, commits := range groups {
		if commits > 2 {
			t.Errorf("group %d has %d commits, want at most 2", group, commits)
		}
	}
	s.dial().pipeline(strings.Join(formatted(40, "SET spread%d v => +OK"), "\n"))
	s.dial().run("EXISTS " + strings.Join(formatted(40, "spread%d"), " ") + " => 40")
}

func TestRefusedSetFailsNoOther(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRefusedSetFailsNoOther) {
		return
	}
	s := startCluster(t, 3, Options{Auth: true}, func(o *cache.Options) { o.Limits.MaxBatchOps, o.Limits.MaxValueBytes = 4, 100 })
	secret, _ := s.tokenFor(t, "app", cache.Rule{Range: cache.PrimaryPrefix("app/"), Allow: cache.MayRead | cache.MayWrite})
	logIn, tooLarge := "AUTH "+secret+" => +OK", "SET app/large "+strings.Repeat("x", 101)+" => -ERR..."
	s.atOnce(logIn, "SET app/a v => +OK", "SET app/b v => +OK", tooLarge, "SET other v => -NOPERM...", "SET app/c v => +OK")
	s.atOnce(logIn, formatted(20, "SET app/many%d v => +OK")...)
	c := s.dial()
	c.run(logIn)
	c.pipeline("SET app/d v => +OK\n" + tooLarge + "\nSET app/e v => +OK")
	c.pipeline("SET app/f v => +OK\nSET other v => -NOPERM...\nSET app/g v => +OK")
	c.run("EXISTS app/a app/b app/c app/large => 3\nEXISTS app/d app/e app/f app/g => 4")
	c.run("EXISTS " + strings.Join(formatted(20, "app/many%d"), " ") + " => 20")
	if commits := s.commitsOf(t, "other"); len(commits) > 0 {
		t.Errorf("a key was written without permission: %v", commits)
	}
}

func TestRevokedTokenJoinsNoBatch(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestRevokedTokenJoinsNoBatch) {
		return
	}
	s := startCluster(t, 3, Options{Auth: true})
	valid, _ := s.tokenFor(t, "app", cache.Rule{Range: cache.PrimaryPrefix("app/"), Allow: cache.MayWrite})
	revoked, token, err := s.cache.Admin().CreateToken(t.Context(), "second", []string{"app"}, time.Hour)
	must(t, err)
	late := s.dial()
	late.run("AUTH " + revoked + " => +OK")
	must(t, s.cache.Admin().RevokeToken(t.Context(), token.ID))
	var others sync.WaitGroup
	others.Go(func() { s.atOnce("AUTH "+valid+" => +OK", formatted(10, "SET app/k%d v => +OK")...) })
	synctest.Wait()
	late.run("SET app/revoked v => -...")
	others.Wait()
	if commits := s.commitsOf(t, "app/revoked"); len(commits) > 0 {
		t.Errorf("a revoked token has written: %v", commits)
	}
}

func TestWatchSeesEverySetOfOneKey(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestWatchSeesEverySetOfOneKey) {
		return
	}
	s := startCluster(t, 3, Options{})
	var seen []string
	var watching sync.WaitGroup
	watching.Go(func() {
		for e, err := range s.cache.Watch(t.Context(), cache.Primary("k")) {
			if err != nil || string(e.Item.Value) == "end" {
				return
			}
			if e.Kind == cache.EventPut {
				seen = append(seen, string(e.Item.Value))
			}
		}
	})
	time.Sleep(time.Second)
	s.atOnce(anonymously, formatted(10, "SET k v%d => +OK")...)
	s.dial().run("SET k end => +OK")
	watching.Wait()
	want := formatted(10, "v%d")
	slices.Sort(want)
	if slices.Sort(seen); !slices.Equal(seen, want) {
		t.Errorf("the watch saw %v", seen)
	}
}

// holdLock makes an Update conflict until it locks key, and keeps the lock for some time. It returns once the key is locked.
func holdLock(t *testing.T, c *cache.Cache, key cache.Key, hold time.Duration) (wait func()) {
	locked, ended := make(chan struct{}), make(chan error, 1)
	var spoilers sync.WaitGroup
	go func() {
		held := false
		_, err := c.Update(t.Context(), func(tx *cache.Tx) error {
			if _, err := tx.Get(key); err != nil || held {
				return err
			}
			spoiled := make(chan error, 1)
			spoilers.Go(func() {
				_, err := c.Put(t.Context(), key, []byte("spoiler"))
				spoiled <- err
			})
			select {
			case err := <-spoiled:
				must(t, err)
			case <-time.After(100 * time.Millisecond):
				held = true
				close(locked)
				time.Sleep(hold)
			}
			return tx.Put(key, []byte("update"))
		})
		ended <- err
	}()
	<-locked
	return func() {
		must(t, <-ended)
		spoilers.Wait()
	}
}

func TestLockedKeyDelaysNoOtherSet(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), testkit.Bubble(func(t *testing.T) {
			const hold = time.Second
			s := startCluster(t, nodes, Options{})
			s.dial().run("SET locked 0 => +OK")
			defer holdLock(t, s.cache, cache.K("locked", ""), hold)()
			began := time.Now()
			var running sync.WaitGroup
			for _, key := range slices.Insert(formatted(40, "free%d"), 20, "locked") {
				c := s.dial()
				running.Go(func() {
					c.run("SET " + key + " v => +OK")
					if waited := time.Since(began) > hold/2; waited != (key == "locked") {
						t.Errorf("the SET of %s took %v", key, time.Since(began))
					}
				})
			}
			running.Wait()
		}))
	}
}

// The pipes of simulated time have no buffer, so a reply blocks until it is read.
func TestSlowReaderDelaysNoOtherSet(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestSlowReaderDelaysNoOtherSet) {
		return
	}
	s := startCluster(t, 3, Options{})
	var slow []*client
	for i := range 3 { // the second leads the batch of all that follow
		c := s.dial()
		c.write(fmt.Sprintf("SET slow%d v\r\n", i))
		synctest.Wait()
		slow = append(slow, c)
	}
	began := time.Now()
	s.atOnce(anonymously, formatted(10, "SET k%d v => +OK")...)
	if took := time.Since(began); took > 100*time.Millisecond {
		t.Errorf("the other connections waited %v of simulated time", took)
	}
	for _, c := range slow {
		c.expect("+OK")
	}
}
