package harness

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/access"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/storage"
)

// backupEvery is the time between two scheduled backups.
const backupEvery = time.Hour

// badges are the tokens of the clients: one that may read and write, one that may only read, one that was
// revoked, and one that ends soon.
type badges struct {
	test                    *testing.T
	calls                   atomic.Int64
	mu                      sync.RWMutex // protects the rest
	clerk, reader, stranger string
	visitor                 string
	visitEnded              time.Time // by any clock
	current                 []string  // the ids of clerk and reader
}

func newBadges(t *testing.T) *badges { return &badges{test: t} }

const (
	// badgeTime is how long a token is good, if it is not exchanged before.
	badgeTime = 90 * 24 * time.Hour
	// visitTime is how long that of the visitor is.
	visitTime = time.Minute
)

// issue makes the roles and the first tokens.
func (b *badges) issue(n *node.Node) {
	b.test.Helper()
	ctx := context.Background()
	all := func(name string, allow access.Access) error {
		return n.PutRole(ctx, access.Role{Name: name, Rules: []access.Rule{{Allow: allow}}})
	}
	if err := errors.Join(all("clerk", access.MayRead|access.MayWrite), all("reader", access.MayRead)); err != nil {
		b.test.Fatal(err)
	}
	b.exchange(n)
}

// exchange gives the clients other tokens, and ends the old ones.
func (b *badges) exchange(n *node.Node) {
	b.test.Helper()
	ctx := context.Background()
	clerk, clerkToken, errClerk := n.CreateToken(ctx, "clerk", []string{"clerk"}, badgeTime)
	reader, readerToken, errReader := n.CreateToken(ctx, "reader", []string{"reader"}, badgeTime)
	visitor, _, errVisitor := n.CreateToken(ctx, "visitor", []string{"reader"}, visitTime)
	if err := errors.Join(errClerk, errReader, errVisitor); err != nil {
		b.test.Error(err)
		return
	}
	b.mu.Lock()
	old, oldIDs := b.clerk, b.current
	b.clerk, b.reader, b.current = clerk, reader, []string{clerkToken.ID, readerToken.ID}
	b.visitor, b.visitEnded = visitor, time.Now().Add(visitTime+3*lifeSkew)
	b.mu.Unlock()
	if old == "" {
		return
	}
	time.Sleep(2 * lifeCall) // calls with the old ones end
	for _, id := range oldIDs {
		if err := n.RevokeToken(ctx, id); err != nil {
			b.test.Error(err)
			return
		}
	}
	b.mu.Lock()
	b.stranger = old
	b.mu.Unlock()
}

// renew has a node exchange the tokens.
func (l *life) renew() {
	i, _ := l.some()
	l.exchange(l.c.node(i))
}

// call makes a call with the token of the clients. Now and then the others are tried, which must not do.
func (l *life) call(n *node.Node, call func(*node.Node) error) error {
	ctx, cancel := context.WithTimeout(context.Background(), lifeCall)
	defer cancel()
	began := time.Now()
	l.badges.mu.RLock()
	clerk, reader, stranger := l.clerk, l.reader, l.stranger
	visitor, visitEnded := l.visitor, l.visitEnded
	l.badges.mu.RUnlock()
	if clerk == "" {
		return call(n)
	}
	turn := l.calls.Add(1) % 16
	if stranger != "" && turn == 0 {
		if _, err := n.As(ctx, stranger, "client"); err == nil {
			l.t.Error("a token is taken that was revoked")
		}
	}
	if turn == 1 {
		if as, err := n.As(ctx, reader, "client"); err == nil {
			if _, err := as.Write(ctx, base.Write{Key: base.K("forbidden", "")}, base.RequestID{}); err == nil {
				l.t.Error("a reader has written")
			}
		}
	}
	if turn == 2 && began.After(visitEnded) {
		if _, err := n.As(ctx, visitor, "client"); err == nil {
			l.t.Error("a token is taken that has ended")
		}
	}
	as, err := n.As(ctx, clerk, "client")
	if err == nil {
		err = call(as)
	} else if e := (*base.Error)(nil); errors.As(err, &e) {
		e.Outcome = base.OutcomeNotApplied // the call was not made
	}
	l.calm.see(began, err)
	return err
}

// inspect looks at everything else once the clients have stopped.
func (l *life) inspect(one int) {
	l.t.Helper()
	for _, k := range l.counters {
		k.check(l.ctx, l.t, l.c.Client(one), k.promised.Load())
	}
	l.mustBeQuiet()
	l.restoreLast()
	dirs, err := filepath.Glob(l.auditOf("*"))
	if err != nil {
		l.t.Fatal(err)
	}
	if report, err := node.VerifyAudit(l.ctx, dirs); err != nil || len(report.Problems) > 0 || report.Records == 0 {
		l.t.Errorf("the audit: %+v, %v", report, err)
	}
	var bytes int64
	for i := range l.in {
		bytes = max(bytes, testdisk.TreeBytes(l.c.members[i].disk, "/data"))
	}
	l.t.Logf("the largest directory has %d KiB", bytes>>10)
}

// mustAgree stops all nodes, compares their replicas, and starts the nodes again.
func (l *life) mustAgree() {
	l.t.Helper()
	for shard, on := range l.c.MustAgree(l.ctx) {
		if len(on) != churnCopies {
			l.t.Errorf("shard %d is on the disks of nodes %v", shard, on)
		}
	}
	var starting sync.WaitGroup
	for i := range l.in {
		starting.Go(func() { l.c.Start(i) })
	}
	starting.Wait()
	if err := l.c.Ready(l.ctx); err != nil {
		l.t.Fatal(err)
	}
}

// mustBeQuiet wants every alert to end once all is well. That a backup is due may take until the next one.
func (l *life) mustBeQuiet() {
	l.t.Helper()
	var active []base.Alert
	quiet := func() bool {
		active = nil
		for i := range l.in {
			alerts, err := l.c.node(i).Alerts(l.ctx)
			if err != nil {
				l.t.Fatal(err)
			}
			for _, a := range alerts {
				if a.Active {
					active = append(active, a)
				}
			}
		}
		return len(active) == 0
	}
	for began := time.Now(); !quiet(); time.Sleep(time.Minute) {
		if time.Since(began) > 2*backupEvery {
			l.t.Errorf("all is well, and these alerts stay: %+v", active)
			return
		}
	}
}

// mark has the counts that were acknowledged at a time.
type mark struct {
	at     time.Time
	counts []uint64
}

// countsBefore returns counts that were acknowledged before a time of any node's clock, and forgets older marks.
func (l *life) countsBefore(at time.Time) []uint64 {
	counts := make([]uint64, len(l.counters))
	for i, v := range slices.Backward(l.marks) {
		if v.at.Before(at.Add(-lifeSkew - lifeCall)) {
			counts, l.marks = v.counts, slices.Clone(l.marks[i:])
			break
		}
	}
	return counts
}

// restoreLast restores the newest backup, which must not be old, and must have the writes that were acknowledged before it.
func (l *life) restoreLast() {
	l.t.Helper()
	root := filepath.Join(l.dir, "backups")
	list, err := backups.List(root)
	if errors.Is(err, os.ErrNotExist) || err == nil && len(list) == 0 {
		if time.Since(l.began) > 2*backupEvery {
			l.t.Errorf("there is no backup: %v", err)
		}
		return
	}
	if err != nil {
		l.t.Error(err)
		return
	}
	last := list[0]
	if age := time.Since(last.Created); age > 2*backupEvery+longestTrouble() {
		l.t.Errorf("the last backup is %v old: %+v", age, last)
	}
	cfg := node.Config{Dir: "/restored", Limits: base.DefaultLimits(), Storage: storage.Config{FS: testdisk.NewCrashFS(), Keys: l.c.keys, DiskReserveBytes: -1}}
	if err := node.Restore(l.ctx, filepath.Join(root, filepath.FromSlash(last.Name)), false, cfg); err != nil {
		l.t.Error(err)
		return
	}
	n, err := node.Open(l.ctx, cfg)
	if err != nil {
		l.t.Error(err)
		return
	}
	defer func() {
		if err := n.Close(); err != nil {
			l.t.Error(err)
		}
	}()
	mustHaveCounts(l.ctx, l.t, n, l.counters, l.countsBefore(last.Created))
}

// forget removes what a chapter has written, so that the next one begins with nothing.
func (l *life) forget(keys []base.Key) {
	l.t.Helper()
	one, _ := l.some()
	n := l.c.node(one)
	for _, r := range []base.Range{accountsIn(), rowsIn()} {
		for it, err := range n.RangeScan(l.ctx, r, base.ReadOptions{KeysOnly: true}) {
			if err != nil {
				l.t.Fatal(err)
			}
			keys = append(keys, it.Key)
		}
	}
	for _, key := range keys {
		if _, err := n.Write(l.ctx, base.Write{Kind: base.WriteDelete, Key: key}, base.RequestID{}); err != nil {
			l.t.Fatal(err)
		}
	}
}
