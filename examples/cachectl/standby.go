package main

import (
	"context"
	"net/http"
	"time"

	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/timetext"
)

const standbyPath = "/api/cluster/standby"

// roleChange is the request to demote or promote a site.
type roleChange struct {
	Action string `json:"action"`
	Force  bool   `json:"force,omitempty"`
	To     string `json:"to,omitempty"`
}

func standbyCommand() command {
	var change roleChange
	return command{
		name: "standby", args: "status|demote|promote", minArgs: 1, maxArgs: 1, long: true,
		suggestFor: []string{"promote", "demote", "failover", "switchover"},
		short:      "Show or change the role of a site",
		details: "To switch sites without losing a write, demote the primary, then promote the standby. Both are safe to repeat, and\n" +
			"continue if cachectl exits. List the servers of only one site in --server.\n" +
			"status exits with 1 if the site is superseded, has an error, or is 10 seconds further behind than its delay.",
		example: "standby status\nstandby demote --server a1:8080\nstandby promote --server b1:8080\nstandby promote --force --to 2027-01-31T09:30:00Z",
		flags: func(fs *pflag.FlagSet, _ *flags) {
			fs.BoolVar(&change.Force, "force", false, "promote without a demotion; writes that have not reached the archive are lost")
			nonEmptyFlag(fs, &change.To, "to", "with --force, stop at this `target`: an RFC 3339 time with a zone, or a version")
		},
		run: func(ctx context.Context, c *call, args []string) error {
			change.Action = args[0]
			return standby(ctx, c, change)
		},
	}
}

func standby(ctx context.Context, c *call, change roleChange) error {
	switch {
	case change.Action != "status" && change.Action != "demote" && change.Action != "promote":
		return usagef("usage: cachectl standby status|demote|promote")
	case change.Action != "promote" && (change.Force || change.To != ""):
		return usagef("--force and --to apply only to standby promote")
	case change.To != "" && !change.Force:
		return usagef("--to discards later writes, so it requires --force")
	case change.Action == "status":
		return standbyStatus(ctx, c)
	}
	if _, _, err := cache.ParseRestoreTarget(change.To); err != nil && change.To != "" {
		return usagef("--to: %v", err)
	}
	status, _, err := work[cache.StandbyStatus](ctx, c, "changing the role", http.MethodPost, standbyPath, change)
	if err != nil {
		return err
	}
	return c.printStandby(status)
}

func standbyStatus(ctx context.Context, c *call) error {
	ctx, cancel := context.WithTimeout(ctx, c.timeout)
	defer cancel()
	var status cache.StandbyStatus
	if err := c.get(ctx, standbyPath, &status); err != nil {
		return err
	}
	return yesOrNo(status.Role != cache.SiteSuperseded && status.Error == "" && status.Bottleneck == "", c.printStandby(status))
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
		point := map[cache.SiteRole]string{cache.SitePrimary: "Promoted at:", cache.SiteStandby: "Applied:", cache.SiteSuperseded: "Forked at:"}
		c.printf("%-12s %s (version %d)\n", point[s.Role], timetext.Format(s.Time), s.Version)
	}
	line("Bottleneck", s.Bottleneck)
	line("Error", s.Error)
	line("Warning", s.Warning)
	return nil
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
