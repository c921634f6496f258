package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"

	"github.com/spf13/pflag"
)

// doctor prints the problems, their causes and remedies. Each server that was named is also asked separately:
// one that the others cannot reach may know why.
func doctor(ctx context.Context, c *call, _ []string) error {
	var views []cache.Diagnosis
	unreachable := map[string]cache.Problem{} // by the address that was named
	var refused error
	for _, server := range flagvalue.List(c.server) {
		var d cache.Diagnosis
		if err := c.at(server).get(ctx, "/api/health", &d); err != nil {
			if _, wrong := err.(*usageError); wrong {
				return err
			}
			refused = moreTelling(refused, err)
			unreachable[server] = cache.Problem{
				Name: "server_unreachable", Message: err.Error(), Do: "check that server's log and start it if it is not running, or correct --server",
			}
			continue
		}
		views = append(views, d)
	}
	diagnosis := combine(views)
	if len(unreachable) == len(flagvalue.List(c.server)) {
		return refused
	}
	for _, server := range flagvalue.List(c.server) {
		if p, found := unreachable[server]; found && !saidOf(diagnosis.Problems, server) {
			diagnosis.Problems = append(diagnosis.Problems, p)
		}
	}
	err := c.printDiagnosis(&diagnosis)
	if !c.json && len(diagnosis.Problems) == 0 {
		c.noteSingleShard(ctx, len(diagnosis.Reached))
	}
	return yesOrNo(len(diagnosis.Problems) == 0, err)
}

// noteSingleShard says so if some nodes store nothing because the cluster has one shard, as after the growth of a paired node.
func (c *call) noteSingleShard(ctx context.Context, nodes int) {
	var all lists
	if nodes < 2 || c.get(ctx, "/api/cluster/shards", &all) != nil { // the note is not worth a failure
		return
	}
	if len(all.Shards) == 1 && nodes > len(all.Shards[0].Replicas) {
		c.printf("note: the cluster has one shard, so only %d of its nodes store data; to use more, restore a backup with --shards\n", len(all.Shards[0].Replicas))
	}
}

// combine merges the diagnoses of several servers, beginning with the one that reached the most nodes. A server that reached fewer
// may be cut off, so it is believed only about those.
func combine(views []cache.Diagnosis) cache.Diagnosis {
	slices.SortStableFunc(views, func(a, b cache.Diagnosis) int { return cmp.Compare(len(b.Reached), len(a.Reached)) })
	all := cache.Diagnosis{OK: true}
	for _, d := range views {
		all.OK = all.OK && d.OK
		all.Reached = append(all.Reached, d.Reached...)
		narrow := len(d.Reached) > 0 && len(d.Reached) < len(views[0].Reached) // older servers do not say
		known := all.Problems                                                  // of other servers; one server may name several cut links
		for _, p := range d.Problems {
			hearsay := narrow && !slices.Contains(d.Reached, p.Node)
			if !hearsay && !slices.ContainsFunc(known, func(q cache.Problem) bool { return q.Name == p.Name && q.Node == p.Node }) {
				all.Problems = append(all.Problems, p)
			}
		}
	}
	all.Reached = slices.Compact(slices.Sorted(slices.Values(all.Reached)))
	return all
}

// saidOf reports whether a problem is that the node of a server is silent. The message has the address for the other nodes: the same
// host, and by default a port that is 1000 higher.
func saidOf(problems []cache.Problem, server string) bool {
	host, port, err := net.SplitHostPort(server[strings.LastIndexByte(server, '/')+1:])
	n, numErr := strconv.Atoi(port)
	return err == nil && numErr == nil && slices.ContainsFunc(problems, func(p cache.Problem) bool {
		_, after, _ := strings.Cut(p.Message, " at ")
		address, _, _ := strings.Cut(after, " ")
		silent, at, _ := net.SplitHostPort(address)
		return p.Name == "node_silent" && flagvalue.Host(silent) == flagvalue.Host(host) && at == strconv.Itoa(n+1000)
	})
}

func (c *call) printDiagnosis(d *cache.Diagnosis) error {
	if c.json {
		d.Problems = append([]cache.Problem{}, d.Problems...)
		return c.printJSON(d)
	}
	if len(d.Problems) == 0 {
		c.printf("no problems found\n")
		return nil
	}
	c.printf("%s\n", plural(len(d.Problems), "problem"))
	for _, p := range d.Problems {
		c.printf("  %s\n", p.Message)
		if p.Do != "" {
			c.printf("    fix: %s\n", p.Do)
		}
	}
	return nil
}

// hotKey is a hot key of a node.
type hotKey struct {
	Node string `json:"node"`
	cache.HotKey
	keyParts
}

func hottest(reports []cache.NodeReport, n int) (keys []hotKey) {
	for _, r := range reports {
		for _, k := range r.HotKeys {
			keys = append(keys, hotKey{r.Node, k, partsOf(k.Key)})
		}
	}
	slices.SortStableFunc(keys, func(a, b hotKey) int { return cmp.Compare(b.Count, a.Count) })
	return keys[:min(n, len(keys))]
}

// trackedKeys is how many hot keys are looked at for those with the most reads, writes or bytes.
const trackedKeys = 1000

// hotFlags are the flags of hot.
type hotFlags struct {
	limit int
	by    string
}

func (o *hotFlags) define(fs *pflag.FlagSet) {
	limitFlag(fs, &o.limit, 20, "maximum `number` of keys")
	fs.StringVar(&o.by, "by", "ops", "sort `order`: ops, reads, writes or bytes")
}

func (o *hotFlags) run(ctx context.Context, c *call, _ []string) error {
	by := map[string]func(k hotKey) uint64{
		"ops":    func(k hotKey) uint64 { return k.Count },
		"reads":  func(k hotKey) uint64 { return k.Reads },
		"writes": func(k hotKey) uint64 { return k.Writes },
		"bytes":  func(k hotKey) uint64 { return k.Bytes },
	}[o.by]
	if by == nil {
		return usagef("--by %s: expected ops, reads, writes or bytes", o.by)
	}
	var out lists
	if err := c.get(ctx, fmt.Sprintf("/api/monitoring/hotkeys?cluster=true&n=%d", max(o.limit, trackedKeys)), &out); err != nil {
		return err
	}
	slices.SortStableFunc(out.HotKeys, func(a, b hotKey) int { return cmp.Compare(by(b), by(a)) })
	out.HotKeys = out.HotKeys[:min(max(o.limit, 0), len(out.HotKeys))]
	for i := range out.HotKeys {
		out.HotKeys[i].keyParts = partsOf(out.HotKeys[i].Key) // older servers omit them
	}
	answer := map[string]any{"hotkeys": out.HotKeys, "unreachable": out.Unreachable}
	return c.table(answer, []string{"PRIMARY", "SECONDARY", "NODE", "OPS", "READS", "WRITES", "BYTES"}, func(row func(...any)) {
		for _, k := range out.HotKeys {
			primary, secondary := keyCells(k.Key)
			row(primary, secondary, k.Node, k.Count, k.Reads, k.Writes, bytesText(int64(k.Bytes)))
		}
		c.unreachable(out.Unreachable)
	})
}

// slowOp is a slow operation of a node.
type slowOp struct {
	Node string `json:"node"`
	cache.SlowOp
	keyParts
}

// slowFlags are the flags of slow.
type slowFlags struct {
	limit int
	since time.Duration
}

func (o *slowFlags) define(fs *pflag.FlagSet) {
	limitFlag(fs, &o.limit, 20, "maximum `number` of operations")
	durationFlag(fs, &o.since, "since", 0, "only operations newer than this")
}

func (o *slowFlags) run(ctx context.Context, c *call, _ []string) error {
	var out lists
	if err := c.get(ctx, fmt.Sprintf("/api/monitoring/slow?cluster=true&n=%d", o.limit), &out); err != nil {
		return err
	}
	if o.since > 0 {
		from := time.Now().Add(-o.since)
		out.Slow = slices.DeleteFunc(out.Slow, func(o slowOp) bool { return o.At.Before(from) })
	}
	for i := range out.Slow {
		out.Slow[i].keyParts = partsOf(out.Slow[i].Key) // older servers omit them
	}
	answer := map[string]any{"slow": out.Slow, "unreachable": out.Unreachable}
	columns := []string{"TIME", "NODE", "OP", "PRIMARY", "SECONDARY", "KEYS", "DURATION", "QUEUE", "FORWARD", "QUORUM", "APPLY", "SLOWEST", "ERROR"}
	return c.table(answer, columns, func(row func(...any)) {
		for _, o := range out.Slow {
			primary, secondary := keyCells(o.Key)
			row(timetext.Format(o.At), o.Node, o.Op, primary, secondary, o.Keys, durationText(o.Duration), durationText(o.Stages.Queue),
				durationText(o.Stages.Forward), durationText(o.Stages.Quorum), durationText(o.Stages.Apply), orDash(o.Stages.Slowest), o.Err)
		}
		c.unreachable(out.Unreachable)
	})
}

// testAlert makes the server send a test alert to its receiver.
func (c *call) testAlert(ctx context.Context) error {
	sent, body, err := ask[struct{ Node, Format, Receiver string }](ctx, c, http.MethodPost, "/api/monitoring/alerts/test", nil)
	if f, ok := errors.AsType[*failure](err); ok && (f.Code == "no_webhook" || f.Code == "webhook_failed") {
		c.printError(f)
		return errNo
	}
	if err != nil {
		return err
	}
	return c.say(body, "%s delivered a test alert to %s (format %s)\n", sent.Node, sent.Receiver, sent.Format)
}

// alertsFlags are the flags of alerts.
type alertsFlags struct {
	test bool
}

func (o *alertsFlags) define(fs *pflag.FlagSet) {
	fs.BoolVar(&o.test, "test", false, "send a test alert to the configured receiver")
}

func (o *alertsFlags) run(ctx context.Context, c *call, _ []string) error {
	if o.test {
		return c.testAlert(ctx)
	}
	return c.list(ctx, "/api/monitoring/alerts?cluster=true", []string{"SINCE", "NODE", "ALERT", "MESSAGE"}, func(all *lists, row func(...any)) {
		for _, a := range all.Alerts {
			row(timetext.Format(a.Since), a.Node, a.Name, a.Message)
		}
	})
}

// eventsFlags are the flags of events.
type eventsFlags struct {
	limit int
}

func (o *eventsFlags) define(fs *pflag.FlagSet) {
	limitFlag(fs, &o.limit, 50, "maximum `number` of events")
}

func (o *eventsFlags) run(ctx context.Context, c *call, _ []string) error {
	path := fmt.Sprintf("/api/monitoring/events?n=%d", o.limit)
	return c.list(ctx, path, []string{"TIME", "NODE", "KIND", "CALLER", "MESSAGE"}, func(all *lists, row func(...any)) {
		for _, e := range all.Events {
			row(timetext.Format(e.At), e.Node, e.Kind, orDash(e.By), e.Message)
		}
	})
}

func listNodes(ctx context.Context, c *call, _ []string) error {
	columns := []string{"NODE", "ADDRESS", "ZONE", "STATE", "SHARDS", "LEADERS", "VERSION", "KIND"}
	return c.list(ctx, "/api/cluster/nodes", columns, func(all *lists, row func(...any)) {
		for _, n := range all.Nodes {
			row(n.ID, orDash(n.Addr), orDash(n.Zone), n.State, n.Shards, n.Leaders, orDash(n.Version), kindText(n))
		}
	})
}

func listShards(ctx context.Context, c *call, _ []string) error {
	return c.list(ctx, "/api/cluster/shards", []string{"SHARD", "STATE", "LEADER", "REPLICAS", "MISSING"}, func(all *lists, row func(...any)) {
		for _, s := range all.Shards {
			row(s.Shard, s.State, orDash(s.Leader), strings.Join(s.Replicas, ","), s.Missing)
		}
	})
}
