package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"
)

const (
	standbyPath  = "/api/cluster/standby"
	standbysPath = "/api/cluster/standbys"
)

// roleChange is the request to demote or promote a site.
type roleChange struct {
	Action string `json:"action"`
	Force  bool   `json:"force,omitempty"`
	Drill  bool   `json:"drill,omitempty"`
	To     string `json:"to,omitempty"`
}

// standbyFlags are the flags of standby.
type standbyFlags struct {
	force           bool
	drill           bool
	to              string
	target          string
	targetTokenFile string
	maxLag          time.Duration
	secondEndpoint  string
	s3              s3Flags
	keys            keyFlags
}

// standbyActions returns the flags of each action, besides the global ones.
func standbyActions() map[string][]string {
	return map[string][]string{
		"status":     nil,
		"demote":     nil,
		"promote":    {"force", "drill", "to"},
		"switchover": {"target", "target-token-file", "max-lag"},
		"lost":       {"key-file", "key-command", "s3-endpoint", "s3-region", "s3-path-style", "s3-ca", "standby-s3-endpoint"},
	}
}

func standbyCommand() command {
	var own standbyFlags
	return command{
		name: "standby", args: "status | switchover | demote | promote | lost URL [URL]", minArgs: 1, maxArgs: 3, longRunning: true, run: own.run,
		suggestFor: []string{"promote", "demote", "failover", "switchover"},
		short:      "Show or change the role of a site",
		details: "List the servers of only one site in --server. Changes are safe to repeat, and continue if cachectl exits.\n\n" +
			"status exits with 1 if the site is superseded, has an error, is beyond its bound, or lags its delay by 10 seconds.\n" +
			"switchover checks the standby in --target, demotes the primary and promotes the standby. No write is lost.\n" +
			"promote --force waits for the old primary's --archive-max-lag. That stops its writes, unless it is suspended there.\n" +
			"promote --drill makes a standby accept test writes, without telling the primary. Rebuild the standby afterward.\n" +
			"lost lists the transactions that a failover has discarded. It runs locally on the archives of both sites, and\n" +
			"exits with 1 unless the list is complete and the new primary has applied every request ID in it.",
		example: "standby status\nstandby switchover --server a1:8080 --target b1:8080\nstandby promote --force --to 2027-01-31T09:30:00Z\n" +
			"standby lost s3://bank-b/site-a s3://bank-a/site-b --json",
		flags: func(fs *pflag.FlagSet) {
			fs.BoolVar(&own.force, "force", false, "promote without a demotion; writes that have not reached the archive are lost")
			fs.BoolVar(&own.drill, "drill", false, "promote for a drill, which the primary does not notice")
			nonEmptyFlag(fs, &own.to, "to", "with --force, stop at this `target`: an RFC 3339 time with a zone, or a version")
			nonEmptyFlag(fs, &own.target, "target", "with switchover, comma-separated server `addresses` of the standby")
			pathFlag(fs, &own.targetTokenFile, "target-token-file", "", "`file` with the token for --target (default: --token-file)")
			durationFlag(fs, &own.maxLag, "max-lag", 10*time.Second, "with switchover, refuse a standby that is further behind")
			own.keys.define(fs, "with lost, comma-separated key `files` of encrypted archives")
			own.s3.define(fs)
			nonEmptyFlag(fs, &own.secondEndpoint, "standby-s3-endpoint", "with lost, `URL` of the S3 service of the second archive (default: --s3-endpoint)")
		},
	}
}

func (s *standbyFlags) run(ctx context.Context, c *call, args []string) error {
	action, urls := args[0], args[1:]
	if _, known := standbyActions()[action]; !known || (action == "lost") != (len(urls) > 0) {
		return usagef("usage: cachectl standby %s", c.command.args)
	}
	for other, names := range standbyActions() {
		if i := slices.IndexFunc(names, func(name string) bool { return c.given[name] }); i >= 0 && other != action {
			return usagef("--%s applies only to standby %s", names[i], other)
		}
	}
	switch {
	case action == "lost":
		return s.lost(ctx, c, urls)
	case action == "switchover":
		return s.switchover(ctx, c)
	case action == "status":
		status, err := c.readStandby(ctx)
		if err != nil {
			return err
		}
		healthy := status.Role != cache.SiteSuperseded && status.Error == "" && status.Bottleneck == "" && !status.LagExceeded
		return yesOrNo(healthy, c.printStandby(status))
	case s.to != "" && !s.force && !s.drill:
		return usagef("--to discards later writes, so it requires --force")
	}
	if _, _, err := cache.ParseRestoreTarget(s.to); err != nil && s.to != "" {
		return usagef("--to: %v", err)
	}
	change := roleChange{Action: action, Force: s.force && !s.drill, Drill: s.drill, To: s.to}
	if err := c.connect(ctx); err != nil {
		return err
	}
	stop := func() {}
	if change.Force {
		stop = c.explainWait(ctx)
	}
	status, err := c.changeRole(ctx, change)
	stop()
	if err != nil {
		return err
	}
	return c.printStandby(status)
}

// explainWait prints once why a forced promotion waits, and for how long. c must be connected.
func (c *call) explainWait(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var asking sync.WaitGroup
	asking.Go(func() {
		for ticks := time.Tick(time.Second); ; {
			select {
			case <-ticks:
			case <-ctx.Done():
				return
			}
			status, err := c.readStandby(ctx)
			switch {
			case errors.Is(err, cache.ErrPermission):
				c.notice("waiting for the promotion, which takes at least the old primary's --archive-max-lag")
				return
			case err == nil && status.Transition != "" && status.Fence != "":
				c.notice(status.Fence)
				return
			}
		}
	})
	return func() {
		cancel()
		asking.Wait()
	}
}

// notice prints a line on stderr, in place of the line that working shows on a terminal. With --json, stderr has only errors.
func (c *call) notice(text string) {
	if c.json {
		return
	}
	if c.errors.terminal {
		c.errors.raw("\r\x1b[K")
	}
	_, _ = fmt.Fprintln(c.errors, text)
}

func (c *call) changeRole(ctx context.Context, change roleChange) (cache.StandbyStatus, error) {
	status, _, err := work[cache.StandbyStatus](ctx, c, "changing the role", http.MethodPost, standbyPath, change)
	return status, err
}

func (c *call) readStandby(ctx context.Context) (status cache.StandbyStatus, _ error) {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	err := c.get(ctx, standbyPath, &status)
	return status, err
}

func (c *call) printStandby(s cache.StandbyStatus) error {
	if c.json {
		return c.printJSON(s)
	}
	line := func(name, value string) {
		if value != "" {
			c.printf("%-12s %s\n", name+":", value)
		}
	}
	line("Role", roleText(s))
	line("Lineage", s.Lineage)
	if s.Version != 0 {
		point := map[cache.SiteRole]string{cache.SiteStandby: "Applied:", cache.SiteSuperseded: "Forked at:"}
		c.printf("%-12s %s (version %d)\n", cmp.Or(point[s.Role], "Promoted at:"), timetext.Format(s.Time), s.Version)
	}
	line("Max lag", maxLagText(s))
	line("Fence", s.Fence)
	line("Bottleneck", s.Bottleneck)
	line("Error", s.Error)
	line("Warning", s.Warning)
	return nil
}

// maxLagText describes the bound on loss, or is empty if there is none.
func maxLagText(s cache.StandbyStatus) string {
	switch {
	case s.MaxLagSuspended:
		return "suspended, so nobody may force the standby"
	case s.LagExceeded:
		return "exceeded, so this node refuses writes"
	case s.MaxLag > 0:
		return s.MaxLag.String()
	}
	return ""
}

// roleText describes the role of a site and its lag in a few words.
func roleText(s cache.StandbyStatus) string {
	text := string(s.Role)
	switch {
	case s.Transition != "":
		return text + ", " + s.Transition
	case s.Role != cache.SiteStandby:
		return text
	case s.Ended:
		return text + ", has all writes of the demoted primary"
	}
	text += ", lag " + s.Lag.Round(time.Millisecond).String()
	if s.Delay > 0 {
		text += " with a delay of " + s.Delay.String()
	}
	return text
}
