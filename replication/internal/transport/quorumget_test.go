package transport

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func sampleQuorumQueries() []QuorumQuery {
	return []QuorumQuery{
		{Group: 3, Replica: 2, Term: 7, Witnesses: []uint64{1, 300}, Keys: []base.Key{base.K("user/1", "name"), base.K("user/2", "")}},
		{Group: 300, Replica: 1 << 40, Term: 1},
	}
}

func TestQuorumBytes(t *testing.T) {
	replies := []QuorumReply{{OK: true, Items: []base.Item{{Value: []byte("Ada"), Version: 17}, {}}, Skipped: []uint64{1}}, {OK: true}, {}}
	leadership := Leadership{Leader: Member{2, "node-b"}, Term: 7, Voters: []Member{{1, "node-a"}, {2, "node-b"}}}
	checkQuorumFormat(t, "quorum_queries_v1", sampleQuorumQueries(), AppendQuorumQueries(nil, sampleQuorumQueries()), DecodeQuorumQueries)
	checkQuorumFormat(t, "quorum_replies_v1", replies, AppendQuorumReplies(nil, replies), DecodeQuorumReplies)
	checkQuorumFormat(t, "leadership_v1", leadership, leadership.Append(nil), DecodeLeadership)
}

func checkQuorumFormat[T any](t *testing.T, name string, want T, encoded []byte, decode func([]byte) (T, error)) {
	testkit.Golden(t, name, encoded)
	if got, err := decode(encoded); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, %v", name, got, err)
	}
	for n := range len(encoded) {
		if _, err := decode(encoded[:n]); err == nil {
			t.Errorf("%s: the first %d bytes were accepted", name, n)
		}
	}
}

const quorumTrip = time.Millisecond

// quorumRouter has the nodes "0" to "5". Node g leads group g, and the next ones are its other voters. Each key is its own value.
type quorumRouter struct {
	*world
	voters int

	mu       sync.Mutex // protects what follows
	delays   map[string]time.Duration
	refuses  map[string]bool
	zones    map[string]string
	requests map[string]int // of QuorumGet, by node
}

func (r *quorumRouter) Reader(group base.GroupID) string { return fmt.Sprint((group + 1) % 6) }

func (r *quorumRouter) Zone(node string) string { return r.zones[node] }

func (r *quorumRouter) AskNode(ctx context.Context, node string, request []byte) ([]byte, error) {
	q, err := DecodeRequest(request)
	if err != nil {
		return nil, err
	}
	r.mu.Lock()
	delay, refuses := quorumTrip+r.delays[node], r.refuses[node]
	if q.Kind == QuorumGet {
		r.requests[node]++
	}
	r.mu.Unlock()
	select {
	case <-time.After(delay):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if q.Kind == FindLeader {
		l := Leadership{Leader: Member{1, fmt.Sprint(q.Group)}, Term: 1}
		for i := 0; i < r.voters && node == l.Leader.Node; i++ {
			l.Voters = append(l.Voters, Member{uint64(i + 1), fmt.Sprint((int(q.Group) + i) % 6)})
		}
		return l.Append(nil), nil
	}
	queries, err := DecodeQuorumQueries(q.Bytes)
	replies := make([]QuorumReply, len(queries))
	for i, query := range queries {
		replies[i].OK = !refuses && (len(query.Keys) == 0 || len(query.Witnesses) == r.voters/2)
		for at, key := range query.Keys {
			replies[i].Items = append(replies[i].Items, base.Item{Version: 1, Value: []byte(key.Primary)})
			if key.Primary == "locked" {
				replies[i].Skipped = append(replies[i].Skipped, uint64(at))
			}
		}
	}
	return AppendQuorumReplies(nil, replies), err
}

// quorumLab is a client whose routes are known.
type quorumLab struct {
	*quorumRouter
	t      *testing.T
	client Client
}

func runQuorumLab(t *testing.T, voters int, zones map[string]string, enabled bool, test func(*quorumLab)) {
	synctest.Test(t, func(t *testing.T) {
		r := &quorumRouter{voters: voters, zones: zones, delays: map[string]time.Duration{}, refuses: map[string]bool{}, requests: map[string]int{}}
		var tasks sync.WaitGroup
		defer tasks.Wait()
		l := &quorumLab{quorumRouter: r, t: t}
		l.client = NewClient(r, func(id base.ShardID) base.GroupID { return base.GroupID(id) }, 0).WithQuorumGets(QuorumConfig{
			Self: "self", Enabled: func() bool { return enabled }, Background: t.Context(),
			Spawn: func(fn func()) bool { tasks.Go(fn); return true },
		})
		l.want("before the routes are known", "[- - - - - -]", 0, 1, 2, 3, 4, 5)
		time.Sleep(10 * quorumTrip)
		test(l)
	})
}

func (l *quorumLab) change(fn func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	fn()
}

// get returns how long a get took, after a "-" if it was declined.
func (l *quorumLab) get(shard base.ShardID, primary string) string {
	began, key := time.Now(), base.K(primary, "")
	it, ok := l.client.QuorumGet(l.t.Context(), shard, key)
	took := time.Since(began)
	switch {
	case !ok && took == 0:
		return "-"
	case !ok:
		return fmt.Sprint("-", took)
	case it.Key != key || string(it.Value) != primary:
		l.t.Errorf("read %+v for %v", it, key)
	}
	return took.String()
}

// want reads from some shards at once.
func (l *quorumLab) want(what, want string, shards ...base.ShardID) {
	l.t.Helper()
	got := make([]string, len(shards))
	var all sync.WaitGroup
	for i, shard := range shards {
		all.Go(func() { got[i] = l.get(shard, fmt.Sprint("key", i)) })
	}
	all.Wait()
	if fmt.Sprint(got) != want {
		l.t.Errorf("%s: got %v, want %v", what, got, want)
	}
}

func TestQuorumGetTakesOneRoundTrip(t *testing.T) {
	for voters, want := range map[int]map[string]int{1: {"0": 1}, 3: {"0": 1, "1": 1}, 5: {"0": 1, "1": 1, "2": 1}} {
		runQuorumLab(t, voters, nil, true, func(l *quorumLab) {
			l.want("a get", "[1ms]", 0)
			if !maps.Equal(l.requests, want) {
				l.t.Errorf("%d voters: sent %v, want %v", voters, l.requests, want)
			}
		})
	}
}

func TestQuorumGetsShareOneRequestPerNode(t *testing.T) {
	runQuorumLab(t, 3, nil, true, func(l *quorumLab) {
		var all sync.WaitGroup
		for i := range 100 {
			all.Go(func() {
				if got := l.get(base.ShardID(i%6), fmt.Sprint(i)); got[0] == '-' {
					l.t.Errorf("get %d was declined", i)
				}
			})
			time.Sleep(time.Nanosecond)
		}
		all.Wait()
		want := map[string]int{"0": 2, "1": 3, "2": 2, "3": 1, "4": 1, "5": 1} // the first two gets go at once
		if !maps.Equal(l.requests, want) {
			l.t.Errorf("sent %v, want %v", l.requests, want)
		}
	})
}

func TestQuorumGetsWaitForTheFormat(t *testing.T) {
	runQuorumLab(t, 3, nil, false, func(l *quorumLab) { l.want("a get", "[-]", 0) })
}

func TestQuorumGetsStayInTheirZone(t *testing.T) {
	runQuorumLab(t, 3, map[string]string{"self": "a", "2": "a"}, true, func(l *quorumLab) {
		l.want("groups with a follower, the leader and no voter in the zone", "[- 1ms 1ms]", 1, 2, 3)
	})
}

func TestQuorumGetOfALockedKeyIsDeclined(t *testing.T) {
	runQuorumLab(t, 3, nil, true, func(l *quorumLab) {
		if got := l.get(0, "locked") + " " + l.get(0, "other"); got != "-1ms 1ms" {
			l.t.Errorf("got %s", got)
		}
	})
}

func TestQuorumGetNeedsEveryReply(t *testing.T) {
	for _, node := range []string{"0", "1", "2"} {
		runQuorumLab(t, 5, nil, true, func(l *quorumLab) {
			l.change(func() { l.refuses[node] = true })
			l.want("a refusal of node "+node, "[-1ms]", 0)
			l.change(func() { clear(l.refuses) })
			l.want("right afterward", "[-]", 0)
			time.Sleep(minBackoff)
			l.want("during the lookup", "[-]", 0)
			time.Sleep(10 * quorumTrip)
			l.want("later", "[1ms]", 0)
		})
	}
}

func TestSlowNodeDelaysOnlyItsOwnQuorumGets(t *testing.T) {
	runQuorumLab(t, 3, nil, true, func(l *quorumLab) {
		l.change(func() { l.delays["1"] = time.Hour })
		l.want("a silent witness, and another group", "[-10ms 1ms]", 0, 3)
		time.Sleep(time.Second)
		l.want("another witness", "[1ms]", 0)
		var silent sync.WaitGroup
		for range 2 * maxGetRequests {
			silent.Go(func() {
				if got := l.get(1, "key"); got[0] != '-' {
					l.t.Errorf("a silent leader responded after %s", got)
				}
			})
			time.Sleep(2 * maxGetWait)
		}
		l.want("behind a silent leader", fmt.Sprint([]time.Duration{maxGetWait + quorumTrip}), 3)
		silent.Wait()
		l.want("the silent leader again", "[-]", 1)
	})
}
