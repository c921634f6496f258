package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// crossingTime is how long a standby may take to reach the lineage of a switchover that has just ended.
const crossingTime = 5 * time.Second

// switchover demotes the site in --server and promotes the target, if that is ready. After an interruption, it continues.
func (s *standbyFlags) switchover(ctx context.Context, c *call) error {
	if s.target == "" {
		return usagef("standby switchover requires --target, the servers of the standby")
	}
	target := c.at(s.target)
	target.tokenFile = cmp.Or(s.targetTokenFile, c.tokenFile)
	from, err := c.readStandby(ctx)
	if err != nil {
		return err
	}
	if from.Role == cache.SitePrimary {
		if err := s.checkTarget(ctx, c, target); err != nil {
			return fmt.Errorf("nothing was changed, because the target is not ready: %w", err)
		}
	}
	if _, err := c.changeRole(ctx, roleChange{Action: "demote"}); err != nil {
		return err
	}
	status, err := target.changeRole(ctx, roleChange{Action: "promote"})
	if err != nil {
		return explainOutage(err)
	}
	return c.printStandby(status)
}

// explainOutage puts the state of the pair, and the command that ends it, before the error of a switchover's promotion.
func explainOutage(err error) error {
	if f := describe(err); f.Outcome == "unknown" || f.Code == "indeterminate" {
		return fmt.Errorf("the old primary is demoted, and no site accepts writes unless the target was promoted; repeat this command\n%w", err)
	}
	return fmt.Errorf("no site accepts writes; repeat this command, or run cachectl standby promote on the old primary\n%w", err)
}

// checkTarget returns an error unless the target is a healthy and current standby of the primary, which the caller may promote.
func (s *standbyFlags) checkTarget(ctx context.Context, primary, target *call) error {
	ctx, cancel := context.WithTimeout(ctx, primary.timeout)
	defer cancel()
	var status cache.StandbyStatus
	var archive cache.ArchiveStatus
	for began := time.Now(); ; time.Sleep(crossingTime / 20) {
		if err := cmp.Or(target.get(ctx, standbyPath, &status), primary.get(ctx, archivePath, &archive)); err != nil {
			return err
		}
		if status.Lineage == archive.Lineage || status.Delay > 0 || time.Since(began) > crossingTime {
			break
		}
	}
	var diagnosis cache.Diagnosis
	if err := target.get(ctx, "/api/health", &diagnosis); err != nil {
		return err
	}
	switch {
	case status.Role != cache.SiteStandby || status.Transition != "":
		return fmt.Errorf("its role is %s", roleText(status))
	case status.Error != "":
		return errors.New(status.Error)
	case status.Lag > s.maxLag:
		return fmt.Errorf("it is %v behind, and writes would pause until it has caught up; wait, or raise --max-lag", status.Lag.Round(time.Second))
	case status.Lineage != archive.Lineage && status.Delay == 0:
		return fmt.Errorf("it follows lineage %s, but the primary writes %s", status.Lineage, cmp.Or(archive.Lineage, "none"))
	}
	for _, p := range diagnosis.Problems {
		if !diagnosis.OK || blocksSwitchover(p.Name) {
			return fmt.Errorf("%s; run cachectl doctor there", p.Message)
		}
	}
	_, _, err := ask[cache.StandbyStatus](ctx, target, http.MethodPost, standbyPath, roleChange{Action: "demote"}) // checks only the permission
	if err != nil {
		return err
	}
	return checkWayBack(ctx, primary, target, status.Site)
}

// checkWayBack returns an error unless the primary could follow the target after the switchover. That takes a heartbeat of the
// target's site in an archive that the primary reads. Servers of version 0.4.0 report neither sites nor heartbeats.
func checkWayBack(ctx context.Context, primary, target *call, site string) error {
	const anyway = "To switch without a way back, run standby demote and standby promote"
	var archive cache.ArchiveStatus
	if err := target.get(ctx, archivePath, &archive); err != nil {
		return err
	}
	if !archive.Enabled {
		return fmt.Errorf("it has no --archive, so the old primary could not follow it. %s", anyway)
	}
	if site == "" {
		return nil
	}
	canBeFollowed := func(s cache.KnownStandby) bool { return s.Site == site && s.CanBeFollowed }
	for began := time.Now(); time.Since(began) < crossingTime; time.Sleep(crossingTime / 20) {
		var known struct{ Standbys []cache.KnownStandby }
		err := primary.get(ctx, standbysPath, &known)
		if err != nil && describe(err).Code != "no_route" {
			return fmt.Errorf("cannot tell whether the old primary could follow it: %w", err)
		}
		if err != nil || slices.ContainsFunc(known.Standbys, canBeFollowed) {
			return nil
		}
	}
	return fmt.Errorf("the old primary does not see its archive, and so could not follow it; "+
		"check that the target's --archive is the primary's --standby-source. %s", anyway)
}

// blocksSwitchover reports whether a problem could keep a standby from taking over.
func blocksSwitchover(problem string) bool {
	for _, prefix := range []string{"standby_", "site_", "archive_behind", "disk_space", "no_", "node_silent", "master_key"} {
		if strings.HasPrefix(problem, prefix) {
			return true
		}
	}
	return false
}
