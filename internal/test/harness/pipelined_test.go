package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

type txFunc = func(*cache.Tx) error

type updater interface {
	Update(context.Context, txFunc, ...cache.TxOption) (cache.Version, error)
}

// pair runs two pipelined Updates of one key, the second while the first is committing.
type pair struct {
	*testing.T
	c        *cache.Cache
	key      cache.Key
	firstCtx context.Context
	second   updater
	opts     []cache.TxOption // of both calls

	firstErr error
	seen     []string // by each run of the second call; a guess ends with "?"
}

func newPair(t *testing.T, c *cache.Cache, name string) *pair {
	p := &pair{T: t, c: c, key: cache.K(name, ""), firstCtx: t.Context(), second: c, opts: []cache.TxOption{cache.Pipelined()}}
	_, err := c.Put(t.Context(), p.key, []byte("1"))
	p.wantError(err, nil)
	time.Sleep(time.Second)
	return p
}

// run returns the error of the second call, which calls check and then increments the key.
func (p *pair) run(first txFunc, check func(*cache.Tx, cache.Item) error) error {
	ran, done := make(chan struct{}, 64), make(chan error)
	startFirst := func() {
		_, err := p.c.Update(p.firstCtx, func(tx *cache.Tx) error {
			ran <- struct{}{}
			return first(tx)
		}, p.opts...)
		done <- err
	}
	defer func() { p.firstErr = <-done }()
	_, err := p.second.Update(p.Context(), func(tx *cache.Tx) error {
		if len(p.seen) == 0 {
			go startFirst()
			<-ran
			time.Sleep(time.Microsecond)
		}
		items, err := tx.MultiGet([]cache.Key{p.key})
		if err != nil {
			return err
		}
		it := items[0]
		p.seen = append(p.seen, fmt.Sprintf("%.3s", it.Value))
		if it.Version == cache.PendingVersion {
			p.seen[len(p.seen)-1] += "?"
		}
		if check != nil {
			if err := check(tx, it); err != nil {
				return err
			}
		}
		n, _ := strconv.Atoi(string(it.Value))
		clear(it.Value) // the caller owns it
		return tx.Put(p.key, []byte(strconv.Itoa(n+1)), cache.KeepTTL())
	}, p.opts...)
	return err
}

func (p *pair) put(value string, opts ...cache.WriteOption) txFunc {
	return func(tx *cache.Tx) error { return tx.Put(p.key, []byte(value), opts...) }
}

// refused returns fn with the guard of a lock that is no longer held, which only the commit reports.
func (p *pair) refused(fn txFunc) txFunc {
	l, err := cache.TryLock(p.Context(), p.c, p.key.Primary, cache.LockOptions{})
	p.wantError(err, nil)
	p.wantError(l.Release(p.Context()), nil)
	return func(tx *cache.Tx) error {
		_ = l.GuardTx(tx)
		return fn(tx)
	}
}

func (p *pair) wantError(got, want error) {
	p.Helper()
	if !errors.Is(got, want) {
		p.Fatalf("%s: error %v, want %v; the runs saw %q", p.key.Primary, got, want, p.seen)
	}
}

// want checks the stored value, and what the runs saw.
func (p *pair) want(stored string, seen ...string) cache.Item {
	p.Helper()
	it, err := p.c.Get(p.Context(), p.key)
	if err != nil || string(it.Value) != stored || !slices.Equal(p.seen, seen) {
		p.Errorf("%s: stored %q after runs on %q, want %q after %q (error %v)", p.key.Primary, it.Value, p.seen, stored, seen, err)
	}
	return it
}

// onFive returns a check that calls fn if the key is 5.
func onFive(fn txFunc) func(*cache.Tx, cache.Item) error {
	return func(tx *cache.Tx, it cache.Item) error {
		if string(it.Value) != "5" {
			return nil
		}
		return fn(tx)
	}
}

var errFive = errors.New("the key is 5")

func failOnFive(*cache.Tx) error  { return errFive }
func panicOnFive(*cache.Tx) error { panic(errFive) }

func pairsOfWrites() map[string]func(*pair) {
	return map[string]func(*pair){
		"put": func(p *pair) {
			p.wantError(p.run(p.put("5"), nil), nil)
			p.want("6", "1", "5?")
		},
		"delete": func(p *pair) {
			p.wantError(p.run(func(tx *cache.Tx) error { return tx.Delete(p.key) }, nil), nil)
			p.want("1", "1", "")
		},
		"TTL": func(p *pair) {
			var guessed time.Time
			p.wantError(p.run(p.put("5", cache.TTL(time.Hour)), func(_ *cache.Tx, it cache.Item) error {
				guessed = it.ExpiresAt
				return nil
			}), nil)
			if it := p.want("6", "1", "5?"); !it.ExpiresAt.Equal(guessed) || time.Until(guessed).Round(time.Second) != time.Hour {
				p.Errorf("expires at %v, the guess at %v", it.ExpiresAt, guessed)
			}
		},
		"expires before the commit": func(p *pair) {
			p.wantError(p.run(p.put("5", cache.TTL(time.Millisecond)), nil), nil)
			p.want("1", "1", "5?", "")
		},
		"add without a read": func(p *pair) {
			p.wantError(p.run(func(tx *cache.Tx) error { return tx.Add(p.key, 4) }, nil), nil)
			p.want("6", "1", "5")
		},
		"touch and add": func(p *pair) {
			p.wantError(p.run(func(tx *cache.Tx) error { return errors.Join(tx.Touch(p.key), tx.Add(p.key, 4)) }, nil), nil)
			p.want("6", "1", "5?")
		},
		"large value": func(p *pair) {
			p.wantError(p.run(p.put(strings.Repeat("x", 65<<10)), nil), nil)
			p.want("1", "1", "xxx")
		},
		"refused put": func(p *pair) {
			p.wantError(p.run(p.refused(p.put("5")), nil), nil)
			p.wantError(p.firstErr, cache.ErrVersionMismatch)
			p.want("2", "1", "5?", "1")
		},
		"refused delete": func(p *pair) {
			p.wantError(p.run(p.refused(func(tx *cache.Tx) error { return tx.Delete(p.key) }), nil), nil)
			p.want("2", "1", "", "1")
		},
		"refused expiry of the same value": func(p *pair) {
			p.wantError(p.run(p.refused(p.put("1", cache.TTL(time.Hour))), nil), nil)
			p.want("2", "1", "1?", "1")
		},
	}
}

func pairsOfResults() map[string]func(*pair) {
	return map[string]func(*pair){
		"error": func(p *pair) {
			p.wantError(p.run(p.put("5"), onFive(failOnFive)), errFive)
			p.want("5", "1", "5?")
		},
		"error on a wrong guess": func(p *pair) {
			p.wantError(p.run(p.refused(p.put("5")), onFive(failOnFive)), nil)
			p.want("2", "1", "5?", "1")
		},
		"panic": func(p *pair) {
			defer func() {
				err, _ := recover().(error)
				p.wantError(err, errFive)
				p.want("5", "1", "5?")
			}()
			_ = p.run(p.put("5"), onFive(panicOnFive))
		},
		"panic on a wrong guess": func(p *pair) {
			p.wantError(p.run(p.refused(p.put("5")), onFive(panicOnFive)), nil)
			p.want("2", "1", "5?", "1")
		},
		"lost lock": func(p *pair) {
			p.wantError(p.run(p.put("5"), onFive(p.refused(p.put("9")))), cache.ErrVersionMismatch)
			p.want("5", "1", "5?")
		},
		"bound on a wrong guess": func(p *pair) {
			overdraw := func(tx *cache.Tx) error { return tx.Add(cache.K("empty", ""), -1, cache.Min(0)) }
			p.wantError(p.run(p.refused(p.put("5")), onFive(overdraw)), nil)
			p.want("2", "1", "5?", "1")
		},
		"same request ID": func(p *pair) {
			p.opts = append(p.opts, cache.WithRequestID(cache.NewRequestID()))
			p.wantError(p.run(p.put("5"), nil), nil)
			p.want("5", "1", "5?")
		},
		"error caused by the same request": func(p *pair) {
			p.opts = append(p.opts, cache.WithRequestID(cache.NewRequestID()))
			p.wantError(p.run(p.put("5"), onFive(failOnFive)), nil)
			p.want("5", "1", "5?")
		},
		"last attempt": func(p *pair) {
			p.opts = append(p.opts, cache.MaxAttempts(2))
			p.wantError(p.run(p.refused(p.put("5")), nil), nil)
			p.want("2", "1", "1")
		},
		"version in an error": func(p *pair) {
			err := p.run(p.put("5"), onFive(p.put("9", cache.IfAbsent())))
			it := p.want("5", "1", "5?", "5")
			if mismatch, ok := errors.AsType[*cache.VersionError](err); !ok || mismatch.Have != it.Version {
				p.Errorf("the key has version %d, but the error is: %v", it.Version, err)
			}
		},
		"version of a guess": func(p *pair) {
			version := p.want("1").Version
			swap := func(tx *cache.Tx, _ cache.Item) error { return tx.Put(p.key, nil, cache.IfVersion(version)) }
			p.wantError(p.run(p.refused(p.put("1")), swap), nil)
			p.want("2", "1", "1?", "1")
		},
	}
}

func pairsWithOtherFeatures() map[string]func(*pair) {
	return map[string]func(*pair){
		"cancellation": func(p *pair) {
			ctx, cancel := context.WithCancel(p.Context())
			defer cancel()
			p.firstCtx = ctx
			p.wantError(p.run(p.put("5"), onFive(func(*cache.Tx) error {
				cancel()
				time.Sleep(100 * time.Millisecond)
				return nil
			})), nil)
			p.wantError(p.firstErr, cache.ErrIndeterminate)
			p.want("6", "1", "5?", "5")
		},
		"scan": func(p *pair) {
			p.wantError(p.run(p.put("5"), onFive(func(tx *cache.Tx) error {
				for it, err := range tx.RangeScan(cache.Primary(p.key.Primary)) {
					if err != nil || string(it.Value) != "5" {
						return errors.New("the scan disagrees with the read")
					}
				}
				return nil
			})), nil)
			p.want("6", "1", "5?", "5")
		},
		"nested": func(p *pair) {
			p.wantError(p.run(p.put("5"), func(_ *cache.Tx, it cache.Item) (err error) {
				if string(it.Value) != "1" {
					_, err = p.c.Update(p.Context(), p.put("7"), cache.Pipelined())
				}
				return err
			}), cache.ErrInvalid)
			p.want("7", "1", "5?", "7")
		},
		"narrow token": pairWithNarrowToken,
		"write skew":   pairWithWriteSkew,
	}
}

// Each call writes a key only if that of the other is unchanged.
func pairWithWriteSkew(p *pair) {
	other := cache.K("other doctor", "")
	first := func(tx *cache.Tx) error {
		if it, err := tx.Get(p.key); err != nil || string(it.Value) != "1" {
			return errors.New("the second call came first")
		}
		return tx.Put(other, nil)
	}
	p.wantError(p.run(first, func(tx *cache.Tx, _ cache.Item) error { return tx.Delete(other, cache.IfAbsent()) }), cache.ErrVersionMismatch)
	p.wantError(p.firstErr, nil)
	p.want("1", "1", "1", "1") // the last run finds the version for the error
}

// The second call may write a key that the first is committing, but not read it.
func pairWithNarrowToken(p *pair) {
	ctx, secret := p.Context(), cache.K("secret", "")
	p.wantError(p.c.Admin().PutRole(ctx, cache.Role{Name: "narrow", Rules: []cache.Rule{
		{Range: cache.Primary(p.key.Primary), Allow: cache.MayRead | cache.MayWrite},
		{Range: cache.Primary(secret.Primary), Allow: cache.MayWrite},
	}}), nil)
	token, _, err := p.c.Admin().CreateToken(ctx, "narrow", []string{"narrow"}, time.Hour)
	p.wantError(err, nil)
	p.second, err = p.c.As(ctx, token)
	p.wantError(err, nil)
	first := func(tx *cache.Tx) error { return errors.Join(p.put("5")(tx), tx.Put(secret, []byte("1234"))) }
	p.wantError(p.run(first, func(tx *cache.Tx, _ cache.Item) error {
		it, getErr := tx.Get(secret)
		items, multiErr := tx.MultiGet([]cache.Key{secret})
		for _, err := range []error{getErr, multiErr, tx.Add(secret, 0, cache.Max(0))} {
			if !errors.Is(err, cache.ErrPermission) || it.Value != nil || items != nil {
				p.Errorf("read %v and %v, error %v", it, items, err)
			}
		}
		return tx.Put(secret, nil)
	}), nil)
	p.want("6", "1", "5?")
}

// slowCluster starts a cluster whose messages take 1 ms.
func slowCluster(t *testing.T, cfg ClusterConfig) *Cluster {
	c := NewCluster(t, cfg)
	if err := c.Ready(testkit.Context(t)); err != nil {
		t.Fatal(err)
	}
	c.Net.SetLatency(time.Millisecond)
	return c
}

func TestPipelinedPairs(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestPipelinedPairs) {
		return
	}
	c := slowCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: 2})
	follower := publicAPI(c.node((leaderOfOnlyGroup(t, c) + 1) % 3))
	for _, cases := range []map[string]func(*pair){pairsOfWrites(), pairsOfResults(), pairsWithOtherFeatures()} {
		for _, name := range slices.Sorted(maps.Keys(cases)) {
			cases[name](newPair(t, follower, name))
		}
	}
}

func TestNoPipeliningBeforeFinalization(t *testing.T) {
	if testkit.Simulate(t, TestNoPipeliningBeforeFinalization) {
		return
	}
	c := slowCluster(t, ClusterConfig{Nodes: 3, Shards: 4, Seed: 2, Tune: holdFormat020})
	p := newPair(t, publicAPI(c.node(0)), "put")
	p.wantError(p.run(p.put("5"), nil), nil)
	p.want("6", "1", "5")
}

func leaderOfOnlyGroup(t *testing.T, c *Cluster) int {
	shards, err := c.node(0).Shards(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return slices.IndexFunc(c.peers, func(p peer) bool { return p.Node == shards[0].Leader })
}
