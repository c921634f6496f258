package loadgen

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base/backoff"
)

// The values of --kill.
const (
	roleLeader   = "leader"
	roleFollower = "follower"
)

// failoverReads is the rate of gets on each node. It keeps read leases in use, and leaves the CPUs mostly idle.
const failoverReads = 2000

// commandFailover is loadgen failover.
func commandFailover(ctx context.Context, args []string, stdout, stderr io.Writer) error {
	c, role, err := parseFailover(args, stderr)
	if err != nil {
		return err
	}
	r := newResult()
	for n := 0; n < c.repeat && err == nil; n++ {
		err = withCluster(ctx, &c, nil, func(l *loaded) error {
			one, err := l.killDuringLoad(ctx, c.work, role)
			if err != nil {
				return err
			}
			fmt.Fprintf(stdout, "%s killed: longest write pause %s ms, %d writes failed\n", role, figure(one.WritePause), one.All.Failed)
			r.add(runs{Nodes: c.nodes}, one)
			return nil
		})
	}
	if len(r.Runs) == 0 {
		return err
	}
	return errors.Join(err, r.write(c.json))
}

func parseFailover(args []string, stderr io.Writer) (c config, role string, err error) {
	c, err = parseRun([]string{"--nodes=3", "--keys=1000", "--mix=put", "--clients=1"}, stderr)
	if err != nil {
		return c, "", err
	}
	c.apart = true
	fs := flag.NewFlagSet("loadgen failover", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&role, "kill", roleLeader, "`role` of the node to kill: leader or follower")
	fs.BoolVar(&c.readLeases, "read-leases", false, readLeasesUsage)
	fs.BoolVar(&c.tls, "tls", false, tlsUsage)
	fs.DurationVar(&c.work.Duration, "for", 2*time.Second, "`duration` of the measurement; the node is killed after a tenth of it")
	fs.IntVar(&c.repeat, "repeat", 1, "`number` of runs, each on a new cluster")
	fs.StringVar(&c.dir, "dir", "", dirUsage)
	fs.StringVar(&c.json, "json", "", "write the result to this `file`")
	if err := parseFlags(fs, args); err != nil {
		return c, "", err
	}
	var k checker
	k.want(fs.NArg() == 0, "unexpected arguments %q", fs.Args())
	k.oneOf("kill", role, roleLeader, roleFollower)
	c.check(&k)
	return c, role, k.err()
}

// leader returns the index of the node that leads all shards.
func (l *loaded) leader(ctx context.Context) (int, error) {
	a, err := l.peers[0].Ask(ctx, request{Leaders: true})
	if err != nil {
		return 0, err
	}
	if len(a.Leaders) != 1 {
		return 0, fmt.Errorf("the shards have several leaders: %v", a.Leaders)
	}
	return slices.IndexFunc(l.peers, func(p *peer) bool { return a.Leaders[p.ID] > 0 }), nil
}

// killDuringLoad kills one of three nodes while all of them read and a surviving follower writes. It returns what the writer saw.
func (l *loaded) killDuringLoad(ctx context.Context, writes workload, role string) (repeat, error) {
	leader, err := l.leader(ctx)
	if err != nil {
		return repeat{}, err
	}
	writer := l.peers[(leader+1)%len(l.peers)]
	victim := l.peers[leader]
	if role == roleFollower {
		victim = l.peers[(leader+2)%len(l.peers)]
	}
	reads := writes
	reads.Mix = mix{{opGet, 1}}
	reads.Rate = failoverReads
	reads.Clients = 16
	from := time.Now().Add(writes.WarmUp)
	var calling errgroup.Group
	for _, p := range l.peers {
		calling.Go(func() error {
			if _, err := p.Ask(ctx, request{Load: &task{Work: reads, OutOf: 1, From: from}}); p != victim {
				return err
			}
			return nil
		})
	}
	var written answer
	calling.Go(func() (err error) {
		written, err = writer.Ask(ctx, request{Load: &task{Work: writes, OutOf: 1, From: from}})
		return err
	})
	backoff.Sleep(ctx, time.Until(from.Add(writes.Duration/10)))
	current, err := l.leader(ctx)
	victim.Kill()
	if err == nil && (l.peers[current] == victim) != (role == roleLeader) {
		err = errors.New("the leader changed before the node was killed; run it again")
	}
	err = errors.Join(err, calling.Wait())
	l.killAll()
	if err != nil {
		return repeat{}, err
	}
	one := summarize(written.Tally, &writes, cost{})
	one.WritePause = max(one.WritePause, one.All.Latency.Max) // the pause may outlast the measurement
	return one, nil
}
