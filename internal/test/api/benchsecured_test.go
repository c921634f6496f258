package api_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// protection says what of the security of a cache is on.
type protection struct {
	encryption bool
	all        bool // encryption too, an audit of writes, a session with a token, and TLS in a cluster
}

var (
	everythingOff = protection{}
	encryptedOnly = protection{encryption: true}
	everythingOn  = protection{encryption: true, all: true}
)

// securedWorkloads compare the cache with some protection on (ours) with the cache that has everything off
// (raw), in the same process.
func securedWorkloads() []workload {
	put := func(on protection, nodes int) func(testing.TB) (raw, ours operation) {
		return func(tb testing.TB) (raw, ours operation) {
			data := newTestData(benchKeys)
			return protectedPut(data, protectedStore(tb, everythingOff, nodes)), protectedPut(data, protectedStore(tb, on, nodes))
		}
	}
	return []workload{
		{"Encrypted/Put", 64, 1, put(encryptedOnly, 1)},
		{"Encrypted/Put/3nodes", 64, 1, put(encryptedOnly, 3)},
		{"Encrypted/Get/cached", 1, 1, func(tb testing.TB) (raw, ours operation) {
			return protectedGets(tb, hotKeys, cache.StorageOptions{})
		}},
		{"Encrypted/Get/files", 1, 1, func(tb testing.TB) (raw, ours operation) {
			return protectedGets(tb, benchKeys, cache.StorageOptions{ReadCacheBytes: -1, BlockCacheBytes: 1 << 20})
		}},
		{"Encrypted/Put/rotating", 64, 1, rotatedPut},
		{"Secured/Put", 64, 1, put(everythingOn, 1)},
		{"Secured/Put/3nodes", 64, 1, put(everythingOn, 3)},
	}
}

// protectedStore opens a cache of one node or several, and returns it as its callers use it.
func protectedStore(tb testing.TB, on protection, nodes int) cache.Store {
	tb.Helper()
	first := protectedNodes(tb, on, nodes)[0]
	if !on.all {
		return first
	}
	return tokenSession(tb, first)
}

func protectedNodes(tb testing.TB, on protection, nodes int) []*cache.Cache {
	tb.Helper()
	dir := tb.TempDir()
	var addrs []string
	for _, port := range testkit.Ports(tb, nodes) {
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", port))
	}
	opened := make([]*cache.Cache, nodes)
	var opening sync.WaitGroup
	for i := range nodes {
		opts := cache.Options{Dir: filepath.Join(dir, "data"+strconv.Itoa(i)), NodeID: "n" + strconv.Itoa(i)}
		if nodes > 1 {
			opts.Cluster = cache.ClusterOptions{Addr: addrs[i], Peers: addrs, Expect: nodes, Insecure: !on.all}
		}
		on.apply(tb, dir, &opts)
		opening.Go(func() { opened[i] = openAt(tb, opts) })
	}
	opening.Wait()
	tb.Cleanup(func() {
		var closing sync.WaitGroup
		for _, c := range opened {
			closing.Go(func() {
				if err := c.Close(); err != nil {
					tb.Error(err)
				}
			})
		}
		closing.Wait()
	})
	return opened
}

// apply switches the protection on in the options of a node.
func (on protection) apply(tb testing.TB, dir string, opts *cache.Options) {
	tb.Helper()
	if on.encryption {
		key := filepath.Join(dir, opts.NodeID+".kek")
		if err := cache.NewKeyFile(key); err != nil {
			tb.Fatal(err)
		}
		opts.Security.Encryption.Keys = cache.KeyFile(key)
	}
	if !on.all {
		return
	}
	opts.Security.Audit.Dir = filepath.Join(dir, opts.NodeID+"-audit")
	if host, _, err := net.SplitHostPort(opts.Cluster.Addr); err == nil {
		files := benchCertificate(tb, filepath.Join(dir, "ca"), opts.NodeID, host)
		opts.Security.TLS = cache.TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}
	}
}

func benchCertificate(tb testing.TB, dir, node, host string) security.CertFiles {
	tb.Helper()
	ca, err := security.OpenDevCA(dir)
	if err != nil {
		ca, err = security.NewDevCA(dir, "bench")
	}
	if err != nil {
		tb.Fatal(err)
	}
	files, err := ca.Issue(node, host)
	if err != nil {
		tb.Fatal(err)
	}
	return files
}

// tokenSession returns the session of a service that may read and write all keys.
func tokenSession(tb testing.TB, c *cache.Cache) *cache.Session {
	tb.Helper()
	ctx := context.Background()
	err := c.Admin().PutRole(ctx, cache.Role{Name: "teller", Rules: []cache.Rule{
		{Range: cache.PrimaryPrefix("user/"), Allow: cache.MayRead | cache.MayWrite}, {Range: cache.Primary("vip"), Deny: cache.MayWrite},
	}})
	if err != nil {
		tb.Fatal(err)
	}
	secret, _, err := c.Admin().CreateToken(ctx, "payments", []string{"teller"}, time.Hour)
	if err != nil {
		tb.Fatal(err)
	}
	s, err := c.As(ctx, secret)
	if err != nil {
		tb.Fatal(err)
	}
	return s.Via("10.0.0.7:5123")
}

func protectedPut(data *testData, s cache.Store) operation {
	return func(r *rand.Rand) error {
		_, err := s.Put(context.Background(), data.keys[r.IntN(benchKeys)], data.value(r))
		return err
	}
}

// protectedGets reads some of the keys of a plain and of an encrypted cache that have the same data.
func protectedGets(tb testing.TB, among int, storage cache.StorageOptions) (raw, ours operation) {
	tb.Helper()
	data := newTestData(benchKeys)
	storage.Durability = cache.Relaxed // loads faster; nothing is written afterwards
	side := func(on protection) operation {
		opts := cache.Options{Dir: filepath.Join(tb.TempDir(), "data"), NodeID: "n", Storage: storage}
		on.apply(tb, filepath.Dir(opts.Dir), &opts)
		c := openAt(tb, opts)
		tb.Cleanup(func() {
			if err := c.Close(); err != nil {
				tb.Error(err)
			}
		})
		load(tb, c, len(data.keys), func(i int) cache.Key { return data.keys[i] })
		if err := drain(c.Admin().Compact(context.Background())); err != nil {
			tb.Fatal(err)
		}
		get := func(r *rand.Rand) error {
			item, err := c.Get(context.Background(), data.keys[r.IntN(among)])
			kept = item.Value
			return err
		}
		warm(tb, get, 3*among)
		return get
	}
	raw, ours = side(everythingOff), side(encryptedOnly)
	settle()
	return raw, ours
}

// rotatedPut writes to a cache at rest, and to one whose keys are rotated for as long as it is written to.
func rotatedPut(tb testing.TB) (raw, ours operation) {
	data := newTestData(benchKeys)
	at := func() *cache.Cache {
		c := protectedStore(tb, encryptedOnly, 1).(*cache.Cache)
		load(tb, c, benchKeys, func(i int) cache.Key { return data.keys[i] })
		return c
	}
	rest, busy := protectedPut(data, at()), at()
	puts, ctx := protectedPut(data, busy), tb.Context()
	var written atomic.Int64
	var rotating sync.WaitGroup
	rotating.Go(func() {
		for last := int64(0); ctx.Err() == nil; last = written.Load() {
			time.Sleep(time.Millisecond)
			if written.Load() == last {
				continue
			}
			turn, end := context.WithCancel(ctx)
			for _, err := range busy.Admin().RotateKeys(turn) {
				if err != nil && turn.Err() == nil {
					tb.Error(err)
				}
				if now := written.Load(); now == last {
					end()
				} else {
					last = now
				}
			}
			end()
		}
	})
	tb.Cleanup(rotating.Wait)
	return rest, func(r *rand.Rand) error {
		written.Add(1)
		return puts(r)
	}
}

// BenchmarkRotateKeys rewrites the data files of a node with a new key.
func BenchmarkRotateKeys(b *testing.B) {
	data, c := newTestData(benchKeys), protectedStore(b, encryptedOnly, 1).(*cache.Cache)
	load(b, c, benchKeys, func(i int) cache.Key { return data.keys[i] })
	if err := drain(c.Admin().Compact(b.Context())); err != nil {
		b.Fatal(err)
	}
	for b.Loop() {
		for p, err := range c.Admin().RotateKeys(b.Context()) {
			if err != nil {
				b.Fatal(err)
			}
			b.SetBytes(p.TotalBytes)
		}
	}
}

// BenchmarkVerifyAudit checks what a node has written down of 100,000 writes.
func BenchmarkVerifyAudit(b *testing.B) {
	data, dir, opts := newTestData(benchKeys), b.TempDir(), cache.Options{}
	opts.Security.Audit.Dir = dir
	c := openAt(b, opts)
	put, r := protectedPut(data, tokenSession(b, c)), rand.New(rand.NewPCG(1, 2))
	for range 100_000 {
		if err := put(r); err != nil {
			b.Fatal(err)
		}
	}
	if err := c.Close(); err != nil {
		b.Fatal(err)
	}
	bytes := int64(0)
	for _, line := range auditLines(b, dir) {
		bytes += int64(len(line))
	}
	b.SetBytes(bytes)
	for b.Loop() {
		if report, err := cache.VerifyAudit(b.Context(), dir); err != nil || len(report.Problems) > 0 {
			b.Fatal(report, err)
		}
	}
}

// BenchmarkRevokeToken ends a token on one of three nodes, after which the session on another one is refused.
func BenchmarkRevokeToken(b *testing.B) {
	nodes := protectedNodes(b, everythingOn, 3)
	tokenSession(b, nodes[0])
	for b.Loop() {
		b.StopTimer()
		secret, token, err := nodes[0].Admin().CreateToken(b.Context(), "payments", []string{"teller"}, time.Hour)
		if err != nil {
			b.Fatal(err)
		}
		s, err := nodes[1].As(b.Context(), secret)
		if err != nil {
			b.Fatal(err)
		}
		b.StartTimer()
		if err := nodes[2].Admin().RevokeToken(b.Context(), token.ID); err != nil {
			b.Fatal(err)
		}
		if _, err := s.Get(b.Context(), cache.K("user/1", "")); !errors.Is(err, cache.ErrUnauthenticated) {
			b.Fatal(err)
		}
	}
}
