package transport

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// requests has a request of each kind, by the name of its golden file.
func requests() map[string]*Request {
	id := base.RequestID{0: 1, 15: 16}
	member := func(kind RequestKind) *Request {
		return &Request{Kind: kind, Group: 7, Member: 103, Node: "node-c", ConfigChange: 41}
	}
	return map[string]*Request{
		"propose": {Kind: Propose, Group: 5, Bytes: []byte("entry")},
		"barrier": {Kind: Barrier, Group: base.CatalogGroup},
		"get": {Kind: Get, Shard: 300, Keys: []base.Key{base.K("user/1", "name"), base.K("user/2", "")},
			Read: base.ReadOptions{Stale: true, MaxStale: time.Second}},
		"scan": {Kind: Scan, Shards: []base.ShardID{0, 300}, Range: base.PrimaryPrefix("user/"),
			Read: base.ReadOptions{KeysOnly: true, Reverse: true, Limit: 1000}},
		"scan_of_a_view": {Kind: Scan, Shards: []base.ShardID{0}, Range: base.All(), Read: base.ReadOptions{Limit: 10, Now: 1700000000000000}},
		"outcome":        {Kind: TxnOutcome, Shard: 2, ID: id},
		"settle":         {Kind: Settle},
		"recall":         {Kind: FindRequest, Shard: 3, ID: id},
		"check":          {Kind: CheckReads, Shard: 4, Bytes: []byte("command")},
		"status":         {Kind: Status},
		"learner":        member(AddLearner),
		"promote":        member(Promote),
		"drop":           member(RemoveMember),
		"transfer":       member(TransferLeader),
		"pause":          {Kind: SnapshotPause, ID: id},
		"resume":         {Kind: SnapshotResume, ID: id},
		"export":         {Kind: SnapshotExport, Shard: 6, ID: id},
		"release":        {Kind: SnapshotRelease, ID: id},
		"turn":           {Kind: Turn, Shard: 3, ID: id, Bytes: []byte("turn")},
		"pin":            {Kind: SnapshotPin, ID: id},
		"pinned_txns":    {Kind: SnapshotTxns, Shards: []base.ShardID{0, 300}, ID: id},
		"pinned_get":     {Kind: SnapshotGet, Keys: []base.Key{base.K("user/1", "name")}, ID: id, Read: base.ReadOptions{Now: 17}},
		"pinned_page":    {Kind: SnapshotPage, Shards: []base.ShardID{1}, Range: base.All(), ID: id, Read: base.ReadOptions{Limit: 10, Now: 17}},
		"site":           {Kind: Site, Shard: 5},
		"view_open": {Kind: ViewOpen, Shard: 2, Shards: []base.ShardID{2, 300}, Keys: []base.Key{base.K("user/1", "name")},
			Read: base.ReadOptions{MaxStale: time.Millisecond, Now: 17}, Bytes: sampleViewQuery().Append(nil)},
		"catch_up":    {Kind: SnapshotCatchUp, ID: id, Bytes: append(wire.AppendBytes(nil, sampleShardStates()), sampleNodes()...)},
		"quorum_get":  {Kind: QuorumGet, Bytes: AppendQuorumQueries(nil, sampleQuorumQueries())},
		"find_leader": {Kind: FindLeader, Group: 300},
		"view_read":   {Kind: ViewRead, ID: id, Bytes: new(ViewQuery).Append(nil)},
		"view_prefix": {Kind: ViewRead, ID: id, Bytes: sampleViewQueryWithPrefix().Append(nil)},
		"unsure":      {Kind: WriteOutcome, ID: id},
		"confirm":     {Kind: ReadIndex, Bytes: AppendReadIndexQueries(nil, sampleQueries())},
		"changes":     {Kind: Changes, Shard: 8, Bytes: []byte("query")},
		"digest":      {Kind: Digest, Shard: 9, ID: id, Bytes: []byte("piece")},
		"count":       {Kind: Count, Shards: []base.ShardID{0, 300}, Range: base.PrimaryPrefix("user/"), Read: base.ReadOptions{KeysOnly: true}},
		"primaries":   {Kind: Primaries, Shards: []base.ShardID{1}, Range: base.All(), Read: base.ReadOptions{KeysOnly: true, Limit: 10}},
		"verdict":     {Kind: Verdict, Bytes: []byte("verdicts")},
	}
}

func sampleQueries() []ReadIndexQuery {
	return []ReadIndexQuery{{Group: 3, Replica: 2, Term: 7}, {Group: base.CatalogGroup, Replica: 1 << 40, Term: 1, Follower: true}}
}

func sampleSummary() *StreamSummary {
	return &StreamSummary{Entries: 3, Bytes: 1 << 40, Digest: [32]byte{0: 1, 31: 32}}
}

func sampleReplies() []ReadIndexReply {
	return []ReadIndexReply{{OK: true}, {}, {OK: true, Index: 1 << 33}}
}

func samplePage() *Page {
	return &Page{
		Watermarks: []DeleteWatermark{{Shard: 0, Version: 1700000000000000}, {Shard: 300, Version: 1}},
		Items: []base.Item{
			{Key: base.K("user/1", "name"), Value: []byte("Ada"), Version: 1700000000000001, ExpiresAt: base.Version(1800000000000000).Time()},
			{Key: base.K("user/2", ""), Value: []byte{}, Version: 2},
			{Key: base.K("absent", "")},
		},
	}
}

func sampleViewQueryWithPrefix() *ViewQuery {
	q := sampleViewQuery()
	q.Spans[0].SecondaryPrefix = "row/"
	return q
}

func sampleViewQuery() *ViewQuery {
	return &ViewQuery{
		Purpose: ForUpdate, Written: 1700000000000000, Ended: []base.RequestID{{1}, {2}}, Renewed: []base.RequestID{{15: 3}},
		Spans: []SpanQuery{
			{Range: base.PrimaryPrefix("user/"), Items: 128, Reverse: true, Distinct: true},
			{Range: base.Primary("user/1"), Items: 32, KeysOnly: true, IfSmall: true},
		},
	}
}

func sampleViewReply() *ViewReply {
	return &ViewReply{
		ID: base.RequestID{4}, Node: "node-b", Locked: true, Page: *samplePage(),
		Spans: []Span{{Items: samplePage().Items[:2]}, {More: true}},
	}
}

func sampleViewReplyWithNewest() *ViewReply {
	reply := sampleViewReply()
	reply.Newest = 1700000000000000
	return reply
}

func sampleStatus() []ReplicaStatus {
	return []ReplicaStatus{
		{Group: 0, Replica: 1, Leader: 1, LeaderNode: "node-a", Term: 3, Applied: 500, Clock: 1700000000000000, ConfigChange: 41,
			Voters: []Member{{1, "node-a"}, {2, "node-b"}}, Learners: []Member{{103, "node-c"}}, Removed: []uint64{3, 4}},
		{Group: base.CatalogGroup, Replica: 2},
	}
}

func TestRequestBytes(t *testing.T) {
	kinds := map[RequestKind]bool{}
	for name, q := range requests() {
		testkit.Golden(t, "request_v1_"+name, q.Append(nil))
		kinds[q.Kind] = true
	}
	if len(kinds) != int(lastKind) {
		t.Errorf("%d kinds of requests have golden bytes, there are %d", len(kinds), lastKind)
	}
	testkit.Golden(t, "page_v1", samplePage().Append(nil))
	testkit.Golden(t, "view_reply_v1", sampleViewReply().Append(nil))
	testkit.Golden(t, "view_reply_v2", sampleViewReplyWithNewest().Append(nil))
	testkit.Golden(t, "page_v1_empty", (&Page{}).Append(nil))
	testkit.Golden(t, "verdict_v1_yes", Answer{OK: true, Version: 1700000000000000}.Append(nil))
	testkit.Golden(t, "verdict_v1_no", Answer{}.Append(nil))
	testkit.Golden(t, "count_v1", AppendCount(nil, 1_000_000))
	testkit.Golden(t, "status_v1", AppendStatus(nil, sampleStatus()))
	testkit.Golden(t, "groups_v1", sampleGroupStates())
	testkit.Golden(t, "nodes_v1", sampleNodes())
	testkit.Golden(t, "shards_v1", sampleShardStates())
	testkit.Golden(t, "export_v1_end", sampleSummary().AppendEnd(nil))
	testkit.Golden(t, "export_v1_data", append(BeginStreamPiece(nil), "data"...))
	testkit.Golden(t, "claims_v1", AppendReadIndexQueries(nil, sampleQueries()))
	testkit.Golden(t, "confirmed_v1", AppendReadIndexReplies(nil, sampleReplies()))
}

// upTo returns up to n random values.
func upTo[T any](rng *rand.Rand, n int, one func() T) (all []T) {
	for range rng.IntN(n + 1) {
		all = append(all, one())
	}
	return all
}

func randomShard(rng *rand.Rand) base.ShardID {
	if rng.IntN(8) == 0 {
		return base.CatalogShard
	}
	return base.ShardID(rng.IntN(base.MaxShards))
}

func randomRequest(rng *rand.Rand) *Request {
	chance := func() bool { return rng.IntN(2) == 0 }
	q := &Request{
		Kind: RequestKind(1 + rng.IntN(int(lastKind))), Shard: randomShard(rng),
		Shards: upTo(rng, 5, func() base.ShardID { return randomShard(rng) }),
		Keys:   upTo(rng, 5, func() base.Key { return testkit.Key(rng) }),
		Range:  base.Range{Start: testkit.Key(rng)},
		Read: base.ReadOptions{Stale: chance(), KeysOnly: chance(), Reverse: chance(), Now: uint64(rng.IntN(2)),
			MaxStale: time.Duration(rng.Int64()), Limit: rng.IntN(1 << 30)},
		Bytes: testkit.Bytes(rng, rng.IntN(50)), Member: rng.Uint64(), Node: string(testkit.Bytes(rng, rng.IntN(maxNodeBytes))),
		ConfigChange: rng.Uint64(),
	}
	if q.Kind.OfGroup() {
		q.Group, q.Shard = base.GroupID(rng.IntN(int(base.LastGroup)+1)), 0
	}
	if chance() {
		q.Range = base.Primary(testkit.Key(rng).Primary)
	}
	copy(q.ID[:], testkit.Bytes(rng, len(q.ID)))
	return q
}

func randomPage(rng *rand.Rand) *Page {
	return &Page{
		Watermarks: upTo(rng, 5, func() DeleteWatermark { return DeleteWatermark{randomShard(rng), base.Version(rng.Uint64())} }),
		Items: upTo(rng, 9, func() base.Item {
			it := base.Item{Key: testkit.Key(rng), Version: base.Version(rng.Uint64N(3))}
			if it.Version != 0 {
				it.Value = append([]byte{}, testkit.Bytes(rng, rng.IntN(300))...)
			}
			if rng.IntN(2) == 0 {
				it.ExpiresAt = base.Version(1 + rng.Int64N(1<<53)).Time()
			}
			return it
		}),
	}
}

func randomStatus(rng *rand.Rand) []ReplicaStatus {
	name := func() string { return string(testkit.Bytes(rng, rng.IntN(maxNodeBytes))) }
	member := func() Member { return Member{rng.Uint64(), name()} }
	return upTo(rng, 4, func() ReplicaStatus {
		return ReplicaStatus{
			Group: base.GroupID(randomShard(rng)), Replica: rng.Uint64(), Leader: rng.Uint64(), LeaderNode: name(), Term: rng.Uint64(),
			Applied: rng.Uint64(), Clock: base.Version(rng.Uint64()), ConfigChange: rng.Uint64(),
			Voters: upTo(rng, 5, member), Learners: upTo(rng, 3, member), Removed: upTo(rng, 9, rng.Uint64),
		}
	})
}

func randomQueries(rng *rand.Rand) []ReadIndexQuery {
	return upTo(rng, 9, func() ReadIndexQuery {
		return ReadIndexQuery{Group: base.GroupID(randomShard(rng)), Replica: rng.Uint64(), Term: rng.Uint64(), Follower: rng.IntN(2) == 0, Lease: rng.IntN(2) == 0}
	})
}

func randomReplies(rng *rand.Rand) []ReadIndexReply {
	return upTo(rng, 9, func() ReadIndexReply { return ReadIndexReply{OK: rng.IntN(2) == 0, Index: rng.Uint64()} })
}

func withInverse[T interface{ Append([]byte) []byte }](decode func([]byte) (T, error)) func([]byte) (any, []byte, error) {
	return func(buf []byte) (any, []byte, error) {
		value, err := decode(buf)
		if err != nil {
			return nil, nil, err
		}
		return value, value.Append(nil), nil
	}
}

// decoders has each decoder with its inverse.
func decoders() map[string]func([]byte) (value any, again []byte, err error) {
	return map[string]func([]byte) (any, []byte, error){
		"request":    withInverse(DecodeRequest),
		"page":       withInverse(DecodePage),
		"view query": withInverse(DecodeViewQuery),
		"view reply": withInverse(DecodeViewReply),
		"verdict": func(buf []byte) (any, []byte, error) {
			v, err := DecodeAnswer(buf)
			return v, v.Append(nil), err
		},
		"count": func(buf []byte) (any, []byte, error) {
			n, err := DecodeCount(buf)
			return n, AppendCount(nil, n), err
		},
		"status": func(buf []byte) (any, []byte, error) {
			s, err := DecodeStatus(buf)
			return s, AppendStatus(nil, s), err
		},
		"groups": func(buf []byte) (any, []byte, error) {
			s, err := DecodeGroupStates(buf)
			return s, AppendGroupStates(nil, s), err
		},
		"nodes": func(buf []byte) (any, []byte, error) {
			nodes, err := DecodeNodes(buf)
			return nodes, AppendNodes(nil, nodes), err
		},
		"shards": func(buf []byte) (any, []byte, error) {
			s, err := DecodeShardStates(buf)
			return s, AppendShardStates(nil, s), err
		},
		"export": func(buf []byte) (any, []byte, error) {
			data, end, err := DecodeStreamPiece(buf)
			if err != nil || end == nil {
				return data, append(BeginStreamPiece(nil), data...), err
			}
			return end, end.AppendEnd(nil), nil
		},
		"claims": func(buf []byte) (any, []byte, error) {
			c, err := DecodeReadIndexQueries(buf)
			return c, AppendReadIndexQueries(nil, c), err
		},
		"confirmed": func(buf []byte) (any, []byte, error) {
			c, err := DecodeReadIndexReplies(buf)
			return c, AppendReadIndexReplies(nil, c), err
		},
	}
}

// A value survives a round trip. Its bytes cut short are an error, never a panic.
func TestRoundTrip(t *testing.T) {
	rng := testkit.Rand(t)
	for range 300 {
		v := Answer{OK: rng.IntN(2) == 0, Version: base.Version(rng.Uint64())}
		q, p, s := randomRequest(rng), randomPage(rng), randomStatus(rng)
		claims, confirmed := randomQueries(rng), randomReplies(rng)
		end := &StreamSummary{Entries: rng.Uint64(), Bytes: rng.Uint64(), Digest: [32]byte(testkit.Bytes(rng, 32))}
		query := []*ViewQuery{sampleViewQuery(), sampleViewQueryWithPrefix()}[rng.IntN(2)]
		reply := []*ViewReply{sampleViewReply(), sampleViewReplyWithNewest()}[rng.IntN(2)]
		for name, c := range map[string]struct {
			value any
			buf   []byte
		}{
			"request": {q, q.Append(nil)}, "page": {p, p.Append(nil)}, "verdict": {v, v.Append(nil)}, "status": {s, AppendStatus(nil, s)},
			"view query": {query, query.Append(nil)}, "view reply": {reply, reply.Append(nil)},
			"export": {end, end.AppendEnd(nil)}, "claims": {claims, AppendReadIndexQueries(nil, claims)}, "confirmed": {confirmed, AppendReadIndexReplies(nil, confirmed)},
		} {
			decode := decoders()[name]
			got, again, err := decode(c.buf)
			if err != nil || !bytes.Equal(again, c.buf) || !sameValue(got, c.value) {
				t.Fatalf("%s %+v became %+v, %v", name, c.value, got, err)
			}
			cut := rng.IntN(len(c.buf))
			if name == "request" {
				cut = rng.IntN(len(c.buf) - len(q.Bytes)) // a shorter Bytes is valid
			}
			if _, _, err := decode(c.buf[:cut]); !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrUnavailable) {
				t.Fatalf("%s of %d bytes cut at %d: %v", name, len(c.buf), cut, err)
			}
		}
	}
}

// sameValue compares printed values: nil and empty are the same, and so are two forms of one time.
func sameValue(a, b any) bool {
	return reflect.DeepEqual(a, b) || fmt.Sprintf("%+v", a) == fmt.Sprintf("%+v", b)
}

func TestUnknownVersionsAreRefused(t *testing.T) {
	q := requests()["get"].Append(nil)
	q[0]++
	if _, err := DecodeRequest(q); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("request: %v", err)
	}
	for name, buf := range map[string][]byte{
		"page": samplePage().Append(nil), "verdict": Answer{}.Append(nil), "status": AppendStatus(nil, sampleStatus()),
		"confirmed": AppendReadIndexReplies(nil, sampleReplies()),
	} {
		buf[0]++
		if _, _, err := decoders()[name](buf); !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, spoil := range []func(*Request){
		func(q *Request) { q.Kind = 0 },
		func(q *Request) { q.Kind = lastKind + 1 },
		func(q *Request) { q.Shard = base.CatalogShard + 1 },
		func(q *Request) { q.Shards = []base.ShardID{base.CatalogShard + 1} },
		func(q *Request) { q.Read.MaxStale = -1 },
		func(q *Request) { q.Read.Limit = -1 },
		func(q *Request) { q.Node = strings.Repeat("n", maxNodeBytes+1) },
	} {
		q := requests()["get"]
		spoil(q)
		if _, err := DecodeRequest(q.Append(nil)); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%+v: %v", q, err)
		}
	}
}

// TestHostileCountsCostNothing decodes counts of many elements in few bytes.
func TestHostileCountsCostNothing(t *testing.T) {
	huge := []byte{0xff, 0xff, 0xff, 0xff, 0x0f}
	for name, head := range map[string][]byte{
		"request": {requestVersion, byte(Get), 0, 0}, "page": {responseVersion}, "status": {responseVersion}, "confirmed": {responseVersion}, "claims": {},
	} {
		buf := append(bytes.Clone(head), huge...)
		buf = append(buf, make([]byte, 100)...)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _, err := decoders()[name](buf)
		runtime.ReadMemStats(&after)
		if err == nil || after.TotalAlloc-before.TotalAlloc > 1<<20 {
			t.Errorf("%s: %v, %d bytes allocated", name, err, after.TotalAlloc-before.TotalAlloc)
		}
	}
}

// fuzz runs a decoder on arbitrary bytes. What it accepts must have one encoding only.
func fuzz(f *testing.F, name string, seeds ...[]byte) {
	for _, seed := range seeds {
		f.Add(seed)
	}
	decode := decoders()[name]
	f.Fuzz(func(t *testing.T, buf []byte) {
		value, again, err := decode(buf)
		if err != nil {
			if !errors.Is(err, base.ErrInvalid) && !errors.Is(err, base.ErrUnavailable) {
				t.Errorf("error of no kind: %v", err)
			}
			return
		}
		back, twice, err := decode(again)
		if err != nil || !bytes.Equal(again, twice) || !sameValue(value, back) {
			t.Errorf("%+v became %+v, %v", value, back, err)
		}
	})
}

func FuzzDecodeRequest(f *testing.F) {
	var seeds [][]byte
	for _, q := range requests() {
		seeds = append(seeds, q.Append(nil))
	}
	fuzz(f, "request", seeds...)
}

func FuzzDecodePage(f *testing.F) { fuzz(f, "page", samplePage().Append(nil), (&Page{}).Append(nil)) }

func FuzzDecodeViewQuery(f *testing.F) {
	f.Add(sampleViewQueryWithPrefix().Append(nil))
	fuzz(f, "view query", sampleViewQuery().Append(nil))
}

func FuzzDecodeViewReply(f *testing.F) {
	fuzz(f, "view reply", sampleViewReply().Append(nil), sampleViewReplyWithNewest().Append(nil))
}

func FuzzDecodeAnswer(f *testing.F) {
	fuzz(f, "verdict", Answer{OK: true, Version: 9}.Append(nil), Answer{}.Append(nil))
}

func FuzzDecodeCount(f *testing.F) { fuzz(f, "count", AppendCount(nil, 1_000_000)) }

func FuzzDecodeStatus(f *testing.F) { fuzz(f, "status", AppendStatus(nil, sampleStatus())) }

func sampleGroupStates() []byte {
	return AppendGroupStates(nil, []GroupState{{Group: 3, Replica: 2, Serving: true, Clock: 7}, {Group: base.FirstGroup, Replica: 1, Sealed: 4}})
}

func sampleShardStates() []byte {
	return AppendShardStates(nil, []ShardState{{Shard: 3, Group: 3, Applied: 5, Clock: 7, LeaderNode: "a", Term: 2}, {Shard: 4, Group: base.FirstGroup}})
}

func FuzzDecodeGroupStates(f *testing.F) { fuzz(f, "groups", sampleGroupStates()) }

func FuzzDecodeShardStates(f *testing.F) { fuzz(f, "shards", sampleShardStates()) }

func sampleNodes() []byte { return AppendNodes(nil, []string{"node-1", "node-2"}) }

func FuzzDecodeNodes(f *testing.F) { fuzz(f, "nodes", sampleNodes()) }

func FuzzDecodeStreamPiece(f *testing.F) {
	fuzz(f, "export", sampleSummary().AppendEnd(nil), append(BeginStreamPiece(nil), "data"...), nil)
}

func FuzzDecodeReadIndexQueries(f *testing.F) {
	fuzz(f, "claims", AppendReadIndexQueries(nil, sampleQueries()), nil)
}

func FuzzDecodeReadIndexReplies(f *testing.F) {
	fuzz(f, "confirmed", AppendReadIndexReplies(nil, sampleReplies()), AppendReadIndexReplies(nil, nil))
}
