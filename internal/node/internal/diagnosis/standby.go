package diagnosis

import (
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/alertkind"
)

const (
	standbyBehind  = "standby_behind"
	siteSuperseded = "site_superseded"
	siteConflict   = "site_conflict"
	standbySilent  = "standby_silent"
	standbyUnready = "standby_unready"
	siteLostWrites = "site_lost_writes"
	lagNearBound   = "archive_lag_bound"
	lagUnbounded   = "archive_lag_unbounded"
)

// canBeRebuilt reports whether the site is not the primary, and so can be rebuilt from the primary.
func (d *doctor) canBeRebuilt() bool {
	return d.Standby.Role != "" && d.Standby.Role != base.SitePrimary
}

// afterQuorumLoss returns the advice for when a quorum of nodes is permanently lost.
func (d *doctor) afterQuorumLoss() string {
	if d.canBeRebuilt() {
		return alertkind.RebuildStandby + " (see docs/sites.md)"
	}
	return "recover from the remaining data directories with --recover (see docs/disaster-recovery.md)"
}

// standby replaces the alert that a standby is behind with a problem that names the cause.
func (d *doctor) standby() {
	s := &d.Standby
	if i := slices.IndexFunc(d.problems, func(p base.Problem) bool { return p.Name == standbyBehind }); i >= 0 && s.Ended && s.Error == "" {
		d.problems[i].Do = "run cachectl standby promote on the site that should be the primary. If the other site is the primary already, " +
			"start this site with --standby and empty data directories"
	}
	if s.Role != base.SiteStandby || s.Error == "" && s.Bottleneck == "" {
		return
	}
	d.problems = slices.DeleteFunc(d.problems, func(p base.Problem) bool { return p.Name == standbyBehind })
	lag := s.Lag.Round(time.Second)
	switch {
	case s.Error != "":
		d.add("", standbyBehind, Advice(standbyBehind), "the standby is %v behind and is not progressing: %s", lag, s.Error)
	case s.Bottleneck == "upload":
		d.add("", linkSlow, "run cachectl archive status on the primary, and check the bandwidth between the sites. "+alertkind.IfPrimaryIsLost,
			"the standby is %v behind: the link from the primary to its archive is not keeping up with the writes, or the primary is down", lag)
	case s.Bottleneck == "download":
		d.add("", linkSlow, "check the object store and the bandwidth to it. Keep the primary's archive at the standby's site",
			"the standby is %v behind: the link from the archive to this site is not keeping up with the writes", lag)
	default:
		d.add("", standbyBehind, "wait if the standby is catching up after an outage. Otherwise give it disks and CPUs like those of the primary",
			"the standby is %v behind, and spends most of its time applying the changes", lag)
	}
}
