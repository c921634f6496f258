package cachectl

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/history"

	"github.com/spf13/pflag"
)

// view is what status shows. The rates need the counters of two views.
type view struct {
	lists
	Health   cache.Diagnosis
	Settings clusterSettings     // zero from versions without this route
	Archive  cache.ArchiveStatus // likewise
	Standby  cache.StandbyStatus // likewise
	At       time.Time
}

// loadView asks the server that c is connected to for all of it.
func loadView(ctx context.Context, c *call, hot int) (*view, error) {
	v := &view{}
	var asking errgroup.Group
	for path, out := range map[string]any{
		"/api/health": &v.Health, "/api/cluster/nodes": &v.lists, "/api/cluster/shards": &v.lists, // each of them has another list
		fmt.Sprintf("/api/cluster/reports?n=%d", max(hot, 1)): &v.lists,
	} {
		asking.Go(func() error { return c.get(ctx, path, out) })
	}
	asking.Go(func() error { _ = c.get(ctx, settingsPath, &v.Settings); return nil })
	asking.Go(func() error { _ = c.get(ctx, archivePath, &v.Archive); return nil })
	asking.Go(func() error { _ = c.get(ctx, standbyPath, &v.Standby); return nil })
	err := asking.Wait()
	v.At = time.Now()
	return v, err
}

// rateTime is the time between the two views of status.
const rateTime = time.Second

func status(ctx context.Context, c *call, _ []string) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	first, err := loadView(ctx, c, 0)
	if err != nil {
		return err
	}
	if c.json {
		return yesOrNo(first.healthy(), c.printJSON(map[string]any{
			"health": first.Health, "nodes": first.Nodes, "shards": first.Shards, "reports": first.Reports, "settings": first.Settings,
			"archive": first.Archive, "standby": first.Standby,
		}))
	}
	select {
	case <-time.After(rateTime):
	case <-ctx.Done():
		return explain(c.servers[0], ctx.Err())
	}
	second, err := loadView(ctx, c, 0)
	if err != nil {
		return err
	}
	return yesOrNo(second.healthy(), second.print(c.out, first))
}

// healthy reports whether all nodes are up, and all shards have their leader and copies. A slow cluster is healthy too:
// scripts that wait for the cluster would otherwise wait for a quiet machine.
func (v *view) healthy() bool {
	down := slices.ContainsFunc(ofDataNodes(v.Reports), func(r cache.NodeReport) bool { return r.Error != "" })
	lacking := slices.ContainsFunc(v.Shards, func(s cache.ShardInfo) bool { return s.Leader == "" || s.Missing > 0 })
	return v.Health.OK && !down && !lacking && !v.Standby.LagExceeded
}

// print writes the summary and the table of nodes.
func (v *view) print(w io.Writer, before *view) error {
	_, _ = fmt.Fprintln(w, v.summary())
	t := newTable(w, "NODE", "VERSION", "STATE", "UPTIME", "SHARDS", "LEADERS", "DISK USED", "DISK FREE", "WRITES/S", "READS/S", "FSYNC P99", "LAG", "CLOCK OFFSET")
	data, peers := splitNodes(v.Nodes)
	for _, n := range data {
		name, r := nameOf(n), v.report(n.ID)
		if n.Transient {
			n.State += ",transient"
		}
		if r == nil {
			t.row(name, "-", n.State, "-", n.Shards, n.Leaders, "-", "-", "-", "-", "-", "-", "-")
			continue
		}
		writes, reads := v.rates(before, r)
		t.row(name, n.Version, n.State, durationText(r.Stats.Uptime), n.Shards, n.Leaders,
			bytesText(r.Stats.Storage.DiskBytes), bytesText(r.Stats.Storage.DiskFreeBytes), writes, reads,
			durationText(r.Stats.Storage.SyncP99), v.behind(r), fmt.Sprintf("%+.1f ms", float64(n.ClockOffset)/1e6))
	}
	err := cmp.Or(t.end(), v.printPeers(w, peers, before))
	v.printSites(w)
	if n := len(v.Health.Problems); n > 0 {
		_, _ = fmt.Fprintf(w, "\n%s, most severe: %s\nrun cachectl doctor for details and advice\n", plural(n, "problem"), v.Health.Problems[0].Message)
	}
	return err
}

// printPeers writes the table of the peers without replicas, if there are any.
func (v *view) printPeers(w io.Writer, peers []cache.NodeInfo, before *view) error {
	if len(peers) == 0 {
		return nil
	}
	_, _ = fmt.Fprintln(w, "\nPeers without replicas:")
	t := newTable(w, "NODE", "VERSION", "STATE", "UPTIME", "WRITES/S", "READS/S", "CLOCK OFFSET")
	for _, n := range peers {
		r := v.report(n.ID)
		if r == nil {
			t.row(nameOf(n), "-", n.State, "-", "-", "-", "-")
			continue
		}
		writes, reads := v.rates(before, r)
		t.row(nameOf(n), n.Version, n.State, durationText(r.Stats.Uptime), writes, reads, fmt.Sprintf("%+.1f ms", float64(n.ClockOffset)/1e6))
	}
	return t.end()
}

// nameOf returns the ID of a node, with a star if it has responded to the command.
func nameOf(n cache.NodeInfo) string {
	if n.Self {
		return n.ID + "*"
	}
	return n.ID
}

func plural(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// summary returns the state of the cluster in one line.
func (v *view) summary() string {
	up, leaderless, missing := 0, 0, 0
	reads, writes := true, true
	var last int64
	for _, r := range v.Reports {
		if r.Error != "" {
			continue
		}
		last = max(last, r.Stats.Backup.LastUnix)
		if r.NoReplicas {
			continue
		}
		up++
		reads, writes = reads && r.Health.Reads, writes && r.Health.Writes
	}
	for _, s := range v.Shards {
		if s.Leader == "" {
			leaderless++
		}
		if s.Missing > 0 {
			missing++
		}
	}
	state := "all healthy"
	if leaderless > 0 || missing > 0 {
		state = fmt.Sprintf("%d without a leader, %d under-replicated", leaderless, missing)
	} else if !reads {
		state = "not served by every node"
	} else if v.Standby.LagExceeded {
		state = "archive not confirmed"
	} else if !v.Health.OK {
		state = "some nodes impaired"
	}
	work := map[bool]string{true: "ok", false: "DEGRADED"}
	if a := v.Archive; !a.LastBase.IsZero() && !a.Conflict {
		last = max(last, a.Time.Unix())
		if a.Lag == 0 { // nothing has changed since
			last = time.Now().Unix()
		}
	}
	backup := "unknown"
	if last > 0 {
		backup = durationText(time.Since(time.Unix(last, 0)).Round(time.Minute)) + " ago"
	}
	shards := plural(len(v.Shards), "shard")
	if factor := v.Settings.ReplicationFactor; factor > 0 {
		shards += " with replication factor " + strconv.Itoa(factor)
	}
	serves := fmt.Sprintf("reads %s   writes %s", work[reads && leaderless == 0], work[writes && leaderless == 0])
	if v.Standby.LagExceeded {
		serves = fmt.Sprintf("reads %s   writes STOPPED", work[reads && leaderless == 0])
	}
	if v.refusesWrites() {
		serves = strings.ToUpper(string(v.Standby.Role))
	}
	data, peers := splitNodes(v.Nodes)
	nodes := plural(len(data), "node")
	if len(peers) > 0 {
		nodes += ", " + plural(len(peers), "peer") + " without replicas"
	}
	return fmt.Sprintf("%d of %s, %s, %s   %s   last backup %s",
		up, nodes, shards, state, serves, strings.Replace(backup, "- ago", "just now", 1))
}

// report returns the report of a node, nil if there is none.
func (v *view) report(node string) *cache.NodeReport {
	i := slices.IndexFunc(v.Reports, func(r cache.NodeReport) bool { return r.Node == node && r.Error == "" })
	if i < 0 {
		return nil
	}
	return &v.Reports[i]
}

// rates returns how much a node has done a second since an earlier look.
func (v *view) rates(before *view, now *cache.NodeReport) (writes, reads string) {
	then := before.report(now.Node)
	if then == nil {
		return "-", "-"
	}
	passed := v.At.Sub(before.At).Seconds()
	nowReads, nowWrites, _ := history.Count(&now.Stats)
	thenReads, thenWrites, _ := history.Count(&then.Stats)
	rate := func(now, then int64) string { return strconv.FormatFloat(max(0, float64(now-then)/passed), 'f', 0, 64) }
	return rate(nowWrites, thenWrites), rate(nowReads, thenReads)
}

// behind returns how many entries a node lacks of what others have applied.
func (v *view) behind(r *cache.NodeReport) (entries uint64) {
	for shard, applied := range r.Applied {
		for i := range v.Reports {
			if there := v.Reports[i].Applied[shard]; there > applied {
				entries = max(entries, there-applied)
			}
		}
	}
	return entries
}

// hotShown is how many hot keys top shows.
const hotShown = 10

// topFlags are the flags of top.
type topFlags struct {
	pause  time.Duration
	rounds int
}

func (o *topFlags) define(fs *pflag.FlagSet) {
	durationFlag(fs, &o.pause, "every", 2*time.Second, "refresh interval")
	fs.IntVar(&o.rounds, "rounds", 0, "exit after this `number` of updates; 0 runs until interrupted")
}

// run shows status and hot keys until it is interrupted, which is no failure.
func (o *topFlags) run(ctx context.Context, c *call, _ []string) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	pause := max(o.pause, 100*time.Millisecond)
	before := &view{} // none yet
	for round := 1; ; round++ {
		var screen bytes.Buffer // so that it changes at once
		now, err := loadView(ctx, c, hotShown)
		switch {
		case ctx.Err() != nil:
			return nil
		case err != nil:
			fmt.Fprintf(&screen, "%v\n", err) // it may come back
			_ = c.choose(ctx)                 // or another one answers
		case c.json:
			_ = c.printJSON(map[string]any{"health": now.Health, "nodes": now.Nodes, "reports": now.Reports}) // the next Write tells
		default:
			_ = now.print(&screen, before) // a buffer takes all
			_ = now.printHot(&screen)
			before = now
		}
		if c.out.terminal {
			c.out.raw("\x1b[H\x1b[2J")
		}
		if _, err := c.out.Write(screen.Bytes()); err != nil {
			return err
		}
		if round == o.rounds {
			return nil
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil
		}
	}
}

// printHot writes the keys that are used most, each with its part of all operations.
func (v *view) printHot(w *bytes.Buffer) error {
	var total uint64
	for _, r := range v.Reports {
		total += r.HotTotal
	}
	if total == 0 {
		return nil
	}
	w.WriteString("\nHot keys:\n")
	t := newTable(w, "PRIMARY", "SECONDARY", "NODE", "SHARE OF OPS")
	for _, k := range hottest(v.Reports, hotShown) {
		primary, secondary := keyCells(k.Key)
		t.row(primary, secondary, k.Node, strconv.FormatFloat(100*float64(k.Count)/float64(total), 'f', 1, 64)+"%")
	}
	return t.end()
}
