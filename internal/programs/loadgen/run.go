package loadgen

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/common/childnode"
	"github.com/distributedcache/cache/security"
)

// commandRun is loadgen without the name of a command.
func commandRun(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	c, err := parseRun(args, stderr)
	if err != nil {
		return err
	}
	r, err := doRuns(ctx, c, stderr)
	if len(r.Runs) > 0 {
		r.print(stdout)
		if c.work.tpccIn(nil) != nil {
			fmt.Fprintln(stdout, "This workload is derived from TPC-C. Its figures are not tpmC.")
		}
		err = errors.Join(err, r.write(c.json))
	}
	return err
}

// doRuns does all repeats of a configuration, each with fresh nodes. Interrupted, it returns what was complete, with the error.
func doRuns(ctx context.Context, c config, progress io.Writer) (*result, error) {
	r := newResult()
	for n := range c.repeat {
		if c.repeat > 1 {
			fmt.Fprintf(progress, "repeat %d of %d: %s\n", n+1, c.repeat, plural(c.nodes, "node", "nodes"))
		}
		c.work.Seed = uint64(n) // each repeat makes other calls, else what one sequence of them happens to hit would look certain
		if err := withCluster(ctx, &c, nil, func(l *loaded) error { return l.measureInto(ctx, r, &c, "") }); err != nil {
			return r, fmt.Errorf("%s: %w", plural(c.nodes, "node", "nodes"), err)
		}
	}
	return r, nil
}

// measureInto runs the workload of c and adds it to r under a name.
func (l *loaded) measureInto(ctx context.Context, r *result, c *config, name string) error {
	one, err := l.measureAndAudit(ctx, c)
	if err != nil {
		return err
	}
	r.add(runs{Workload: name, Nodes: c.nodes}, one)
	if one.Transfers != nil && !one.Transfers.AddsUp {
		return errors.New("the accounts do not add up; this is a bug, please report it")
	}
	return nil
}

// loaded is a running cluster that holds the initial data.
type loaded struct {
	dir            string
	peers, callers []*peer
	leaders        map[string]int
}

// withCluster starts the nodes of c, loads the initial data, calls use, and removes the nodes.
func withCluster(ctx context.Context, c *config, held *quotas, use func(*loaded) error) (err error) {
	l := &loaded{}
	if l.dir, err = os.MkdirTemp(c.dir, "loadgen-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(l.dir)) }()
	l.peers, err = openPeers(ctx, c, l.dir, c.apart || held != nil)
	defer func() { err = errors.Join(err, closePeers(l.peers), held.release()) }()
	if err != nil {
		return err
	}
	if c.leader > 0 {
		if err := pinLeader(ctx, l.peers[0].Cache.Admin(), nodeName(c.leader-1)); err != nil {
			return fmt.Errorf("--leader: %w", err)
		}
	}
	if l.leaders, err = waitReady(ctx, l.peers[0]); err != nil {
		return fmt.Errorf("wait for the shards: %w", err)
	}
	if l.callers = l.peers; !c.allCall {
		l.callers = l.peers[:1]
	}
	if _, err := askAll(ctx, l.callers, c, func(t *task) request { return request{Preload: t} }); err != nil {
		return err
	}
	if err := held.assign(l.peers); err != nil { // only now, because under quotas the preload takes longer than the measurement
		return err
	}
	return use(l)
}

// pinLeader keeps the leader of the only group on a node, which is alone in a zone of the same name.
func pinLeader(ctx context.Context, admin *cache.Admin, node string) error {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	err := admin.SetLeaderZones(ctx, []string{node})
	for err != nil && backoff.Sleep(ctx, settlePause) { // until the node has joined
		err = admin.SetLeaderZones(ctx, []string{node})
	}
	if err != nil {
		return err
	}
	return admin.TransferLeader(ctx, 0, node)
}

// killAll ends the nodes without a graceful stop, which is slow under a quota or without a quorum.
func (l *loaded) killAll() {
	for _, p := range l.peers {
		p.Kill()
	}
	l.peers = nil
}

// measureAndAudit runs the workload of c and checks that no money was lost.
func (l *loaded) measureAndAudit(ctx context.Context, c *config) (repeat, error) {
	first := l.peers[0]
	r, sum, err := measure(ctx, c, l.dir, l.peers, l.callers)
	if err == nil && c.work.Mix.has(opTransfer, opSum) {
		r.Transfers, err = auditMoney(ctx, first, c, sum)
	}
	if err == nil && c.work.Mix.has(opPay, opPayHot, opPayHot2) {
		_, err = first.Ask(ctx, request{Payments: c.work.Accounts})
	}
	if err == nil && c.work.tpccIn(nil) != nil {
		_, err = first.Ask(ctx, request{TPCC: &c.work})
	}
	if err != nil {
		return r, err
	}
	r.Leaders = l.leaders
	if last, err := first.Ask(ctx, request{Leaders: true}); err == nil { // the leader of the only group has followed the callers
		r.Leaders = last.Leaders
	}
	return r, nil
}

// askAll asks all callers at once, each for its share.
func askAll(ctx context.Context, callers []*peer, c *config, question func(*task) request) ([]answer, error) {
	answers := make([]answer, len(callers))
	from := time.Now()
	var asking errgroup.Group
	for i, p := range callers {
		asking.Go(func() (err error) {
			answers[i], err = p.Ask(ctx, question(&task{Work: c.work, Part: i, OutOf: len(callers), From: from}))
			return err
		})
	}
	return answers, asking.Wait()
}

// leadTime is between the order to begin and the warm-up: all generators are ready, and begin together.
const leadTime = 500 * time.Millisecond

// measure runs the load of all callers and the work beside it, and measures what the processes use.
func measure(ctx context.Context, c *config, dir string, peers, callers []*peer) (r repeat, sum *tally, err error) {
	lead := leadTime
	if len(callers) == 1 && callers[0].Cache != nil { // no other process has to get ready
		lead /= 10
	}
	from := time.Now().Add(lead + c.work.WarmUp)
	during := window{from, from.Add(c.work.Duration)}
	var beside sync.WaitGroup
	var profiled error
	var used cost
	var done []string
	beside.Go(func() { profiled = profile(ctx, c.profile, during) })
	pids := make([]int, len(peers))
	for i, p := range peers {
		pids[i] = p.PID
	}
	beside.Go(func() { used = costOf(ctx, pids, during) })
	beside.Go(func() { done = runBackground(ctx, c, dir, peers[0], during) })
	answers, err := askAll(ctx, callers, c, func(t *task) request {
		t.From = from
		return request{Load: t}
	})
	beside.Wait()
	if err := errors.Join(err, profiled); err != nil {
		return r, nil, fmt.Errorf("load: %w", err)
	}
	sum = &tally{}
	for _, a := range answers {
		sum.merge(a.Tally)
	}
	r = summarize(sum, &c.work, used)
	r.Background = done
	return r, sum, nil
}

// auditMoney reads the accounts when all transfers have ended. Those without a known outcome may still be under way, so it looks
// more than once.
func auditMoney(ctx context.Context, p *peer, c *config, sum *tally) (*audit, error) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	got, err := p.Ask(ctx, request{Books: true})
	for err != nil && backoff.Sleep(ctx, settlePause) {
		got, err = p.Ask(ctx, request{Books: true})
	}
	if err != nil {
		return nil, fmt.Errorf("read the accounts: %w", err)
	}
	a := checkTransfers(got.Books, c.work.Accounts, sum.Confirmed, sum.Unknown)
	a.AddsUp = a.AddsUp && sum.of(opSum).Errors[wrongSum] == nil
	return a, nil
}

// openPeers opens the nodes of c in directories below dir. The first is in this process, unless apart is set; the others have
// processes of their own. What it returns must be closed, also when it fails.
func openPeers(ctx context.Context, c *config, dir string, apart bool) ([]*peer, error) {
	var addrs []string
	if c.topology != topologySolo {
		var err error
		if addrs, err = childnode.FreeAddrs(c.nodes); err != nil {
			return nil, err
		}
	}
	var authority string
	if c.tls && addrs != nil {
		authority = filepath.Join(dir, "certificates")
		if _, err := security.NewDevCA(authority, cache.DefaultClusterName); err != nil {
			return nil, err
		}
	}
	peers := make([]*peer, c.nodes)
	opening, ctx := errgroup.WithContext(ctx)
	for i := range peers {
		node := childnode.Node{ID: nodeName(i), Dir: filepath.Join(dir, nodeName(i)), Shards: c.work.Shards, DevCA: authority}
		if c.relaxed {
			node.Storage.Durability = cache.Relaxed
		}
		if addrs != nil {
			node.Cluster = cache.ClusterOptions{Addr: addrs[i], Peers: addrs, Expect: c.nodes, ReplicationFactor: c.replication, Insecure: !c.tls}
			node.Cluster.ReadLeases = c.readLeases
		}
		if c.leader > 0 {
			node.Cluster.Zone = node.ID // see pinLeader
		}
		opening.Go(func() (err error) {
			if apart || i > 0 {
				peers[i], err = nodes().Start(ctx, node, os.Stderr)
			} else {
				peers[i], err = nodes().Open(ctx, node)
			}
			return err
		})
	}
	err := opening.Wait()
	return slices.DeleteFunc(peers, func(p *peer) bool { return p == nil }), err
}

func nodeName(i int) string { return fmt.Sprintf("node-%d", i+1) }

func closePeers(peers []*peer) error {
	var closing errgroup.Group
	for _, p := range peers {
		closing.Go(p.Close)
	}
	return closing.Wait()
}

const (
	settleTimeout = 30 * time.Second
	settlePause   = 100 * time.Millisecond
	// settledTime is how long leaders have to stay where they are.
	settledTime = time.Second
)

// waitReady waits until all shards are served and the leaders stay where they are, and returns how many shards each node
// leads. That leaders do not stay before long is no failure.
func waitReady(ctx context.Context, p *peer) (leaders map[string]int, err error) {
	ctx, cancel := context.WithTimeout(ctx, settleTimeout)
	defer cancel()
	for since := time.Now(); leaders == nil || time.Since(since) < settledTime; {
		now, err := p.Ask(ctx, request{Leaders: true})
		if err != nil || !maps.Equal(now.Leaders, leaders) {
			leaders, since = now.Leaders, time.Now()
		}
		if !backoff.Sleep(ctx, settlePause) {
			if leaders != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
				return leaders, nil
			}
			return nil, errors.Join(err, ctx.Err())
		}
	}
	return leaders, nil
}

// profile writes a CPU profile of this process over the window, unless no name is given.
func profile(ctx context.Context, name string, during window) error {
	if name == "" || !backoff.Sleep(ctx, time.Until(during.from)) {
		return nil
	}
	out, err := os.Create(name)
	if err != nil {
		return err
	}
	if err := pprof.StartCPUProfile(out); err != nil {
		return errors.Join(err, out.Close())
	}
	backoff.Sleep(ctx, time.Until(during.to))
	pprof.StopCPUProfile()
	return out.Close()
}
