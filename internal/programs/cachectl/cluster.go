package cachectl

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"

	"github.com/spf13/pflag"
)

func nodePath(id, what string) string { return "/api/cluster/nodes/" + url.PathEscape(id) + what }

// change sends what changes something and says that it is done.
func (c *call) change(ctx context.Context, method, path string, in any, what string) error {
	_, got, err := work[any](ctx, c, what, method, path, in)
	if err != nil {
		return err
	}
	return c.say(got, "%s: done\n", what)
}

// wrongNode makes a wrong argument of a node that is not there: exit code 1 would say that it cannot be stopped now, and a
// script would ask for it forever.
func wrongNode(err error) error {
	if errors.Is(err, cache.ErrNotFound) {
		return usagef("%v; run cachectl nodes for a list", err)
	}
	return err
}

// wrongArgument makes a wrong command line of a request that can never be valid, whose parts are the arguments.
func wrongArgument(err error, advice string) error {
	if f, ok := errors.AsType[*failure](err); ok && f.Code == "invalid" {
		return usagef("%v%s", err, advice)
	}
	return err
}

// canStopFlags are the flags of can-stop.
type canStopFlags struct{ permanently bool }

func (o *canStopFlags) define(fs *pflag.FlagSet) {
	fs.BoolVar(&o.permanently, "permanently", false, "do not require that the node could start again, as before replacing its disk")
}

func (o *canStopFlags) run(ctx context.Context, c *call, args []string) error {
	path := nodePath(args[0], "/can-stop")
	check, got, err := ask[cache.StopCheck](ctx, c, http.MethodGet, path, nil, http.StatusConflict)
	if err == nil && check.CannotRestart && o.permanently { // only now, since older servers reject the parameter
		check, got, err = ask[cache.StopCheck](ctx, c, http.MethodGet, path+"?permanently=true", nil, http.StatusConflict)
	}
	if err != nil {
		return wrongNode(err)
	}
	text := "yes"
	if !check.OK {
		text = "no: " + check.Reason
	}
	if !check.OK && check.CannotRestart && !check.RestartUnknown {
		text += "\nif it is not to start with this data again, add --permanently"
	}
	return yesOrNo(check.OK, c.say(got, "%s\n", text))
}

// drainFlags are the flags of drain.
type drainFlags struct {
	leadersOnly, dryRun, force bool
}

func (o *drainFlags) define(fs *pflag.FlagSet) {
	fs.BoolVar(&o.leadersOnly, "leaders-only", false, "move only leaderships, until undrain or the node restarts")
	fs.BoolVar(&o.dryRun, "dry-run", false, "show what would move")
	forceFlag(fs, &o.force)
}

// run shows the reports of a drain. The drain continues if this program ends.
func (o *drainFlags) run(ctx context.Context, c *call, args []string) error {
	if o.leadersOnly {
		if o.dryRun || o.force {
			return usagef("--leaders-only cannot be combined with --dry-run or --force")
		}
		return wrongNode(c.change(ctx, http.MethodPost, nodePath(args[0], "/drain?leaders_only=true"), nil, "drain leaders from "+args[0]))
	}
	if o.dryRun {
		return c.planDrain(ctx, args[0])
	}
	if err := c.connect(ctx); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	resp, err := c.open(ctx, http.MethodPost, nodePath(args[0], "/drain")+"?force="+strconv.FormatBool(o.force), nil)
	if err != nil {
		return wrongNode(err)
	}
	defer resp.Body.Close()
	last := ""
	for lines := bufio.NewScanner(resp.Body); lines.Scan(); {
		var line struct {
			Progress *cache.Progress
			OK       bool
			Error    *failure
		}
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			return err
		}
		if c.json {
			c.printf("%s\n", lines.Text())
		}
		switch {
		case line.Error != nil:
			return line.Error
		case line.OK && !c.json:
			c.printf("%s is drained; stop it, then run: cachectl remove %s\n", args[0], args[0])
		case line.Progress != nil && !c.json:
			text := fmt.Sprintf("%d of %d replicas moved", line.Progress.Done, line.Progress.Total)
			if line.Progress.Waits != "" {
				text += "; waiting: " + line.Progress.Waits
			}
			if text != last {
				_, _ = fmt.Fprintln(c.errors, text)
				last = text
			}
		}
		if line.OK {
			return nil
		}
	}
	return failed("interrupted", ctx.Err(), "progress reporting stopped, but %s is still draining: follow it with cachectl status, or cancel it with cachectl undrain", args[0])
}

func (c *call) planDrain(ctx context.Context, node string) error {
	plan, got, err := ask[cache.DrainPlan](ctx, c, http.MethodPost, nodePath(node, "/drain")+"?dry_run=true", nil)
	if err != nil {
		return wrongNode(err)
	}
	needs := ""
	if plan.Copies < plan.Wanted {
		needs = "; add a node first, or use --force"
	}
	return c.say(got, "%d replicas would move (about %s), leaving %d per shard (replication factor %d)%s\n",
		len(plan.Moves), bytesText(plan.Bytes), plan.Copies, plan.Wanted, needs)
}

func undrain(ctx context.Context, c *call, args []string) error {
	return wrongNode(c.change(ctx, http.MethodPost, nodePath(args[0], "/undrain"), nil, "undrain "+args[0]))
}

// removeFlags are the flags of remove.
type removeFlags struct {
	force bool
}

func (o *removeFlags) define(fs *pflag.FlagSet) {
	forceFlag(fs, &o.force)
}

func (o *removeFlags) run(ctx context.Context, c *call, args []string) error {
	return wrongNode(c.change(ctx, http.MethodDelete, nodePath(args[0], "?force="+strconv.FormatBool(o.force)), nil, "remove "+args[0]))
}

func rebalance(ctx context.Context, c *call, _ []string) error {
	plan, got, err := ask[cache.Plan](ctx, c, http.MethodPost, "/api/cluster/rebalance", nil)
	if err != nil {
		return err
	}
	if c.json || len(plan.Moves) == 0 {
		return c.say(got, "the cluster is already balanced\n")
	}
	return c.printMoves(plan.Moves)
}

func (c *call) printMoves(moves []cache.Move) error {
	t := newTable(c.out, "SHARD", "FROM", "TO")
	for _, m := range moves {
		t.row(m.Shard, orDash(m.From), orDash(m.To))
	}
	return t.end()
}

func orDash(s string) string { return cmp.Or(s, "-") }

func leader(ctx context.Context, c *call, args []string) error {
	if _, err := strconv.Atoi(args[0]); err != nil {
		return usagef("invalid shard %q: expected a number", args[0])
	}
	err := c.change(ctx, http.MethodPost, "/api/cluster/shards/"+args[0]+"/leader", map[string]string{"node": args[1]}, "transfer leadership of shard "+args[0])
	return wrongArgument(err, "; run cachectl shards to list the replicas")
}

func repairs(ctx context.Context, c *call, _ []string) error {
	var r cache.Repairs
	if err := c.get(ctx, "/api/cluster/repairs", &r); err != nil {
		return err
	}
	if c.json {
		return c.printJSON(r)
	}
	switch {
	case r.Unknown != "":
		c.printf("cannot tell which replicas have to move: %s\n", r.Unknown)
	case len(r.Moves) == 0:
		c.printf("no pending replica moves\n")
	default:
		_ = c.printMoves(r.Moves) // an error counts at the end
	}
	if r.Waits != "" {
		c.printf("regrouping of shards is waiting: %s\n", r.Waits)
	}
	if len(r.Steps) == 0 {
		return nil
	}
	c.printf("\n")
	t := newTable(c.out, "TIME", "NODE", "STEP", "ERROR")
	for _, s := range r.Steps {
		t.row(timetext.Format(s.At), s.Node, s.Step, s.Error)
	}
	return t.end()
}

// printOwnVersion implements cachectl --version.
func (c *call) printOwnVersion() error {
	own := cache.ReadBuildInfo()
	return c.say(own, "cachectl %s %s %s\n", own.Version, own.Go, own.Revision)
}

// version prints what it knows also if no server answers, which is an error then.
func version(ctx context.Context, c *call, _ []string) error {
	own := cache.ReadBuildInfo()
	var there lists
	err := c.get(ctx, "/api/cluster/reports?n=1", &there)
	nodes := map[string]cache.BuildInfo{}
	for _, r := range there.Reports {
		nodes[r.Node] = r.Build
	}
	answer := map[string]any{"cachectl": own, "nodes": nodes}
	return cmp.Or(err, c.table(answer, []string{"PROGRAM", "VERSION", "COMMIT", "GO", "DATA FORMAT"}, func(row func(...any)) {
		for _, r := range append([]cache.NodeReport{{Node: "cachectl", Build: own}}, there.Reports...) {
			if b := r.Build; r.Error == "" {
				row(r.Node, b.Version, orDash(b.Revision), b.Go, b.DataFormat)
			}
		}
	}))
}
