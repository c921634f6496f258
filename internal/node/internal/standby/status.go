package standby

import (
	"cmp"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// The values of StandbyStatus.Bottleneck.
const (
	slowUpload   = "upload"
	slowDownload = "download"
	slowApply    = "apply"
)

const (
	// slowLag is the lag beyond the configured delay from which the status names a bottleneck. At alertLag, the alert fires.
	slowLag  = 10 * time.Second
	alertLag = 30 * time.Second
	// errorGrace is how long an error may last before the alert fires. It is longer than a failover within the cluster takes.
	errorGrace = 15 * time.Second
	// idleSilence is the longest time that the archive of a running but idle primary appears unchanged. Such a primary uploads an
	// empty segment every minute, and the standby needs some time to notice it.
	idleSilence = 80 * time.Second
)

// Status returns the status as this node knows it. It does not wait.
func (s *Site) Status() base.StandbyStatus {
	v := s.known.Load()
	status := base.StandbyStatus{Role: s.Role(), Version: v.Position, Error: cmp.Or(v.Error, v.PolicyError)}
	if v.Lineage != 0 {
		status.Lineage = archiver.LineageName(v.Lineage)
	}
	switch {
	case status.Role == base.SiteSuperseded && v.Newcomer != "":
		status.Error = v.Refusal + "; " + rebuildAdvice
	case status.Role == base.SiteSuperseded:
		status.Version = cmp.Or(v.Lost, s.knownRival().Version)
	case v.Phase == demoting || v.Phase == following && v.endMarkerPending():
		status.Transition = "demoting"
	case v.Phase == promoting || v.Phase == opening || v.Phase == resuming:
		status.Transition = "promoting"
	case v.claimPending():
		status.Warning = "the old primary's archive is unreachable, so it may hold later changes, and the old primary may still accept writes; " +
			"stop it or its clients"
	case v.Phase == primary && v.Confined.warning() != "":
		status.Warning = v.Confined.warning()
	case v.Phase == primary && v.Lineage != 0 && s.cfg.Archive.Store == nil:
		status.Warning = "this site has no archive, so no standby can follow it"
	}
	if status.Role == base.SitePrimary {
		status.Fence = v.Fence
		status.MaxLag = v.Bound.inForce()
		status.MaxLagSuspended = s.lease.suspended.Load() || v.Bound.withdrawing()
		status.LagExceeded = s.lease.exceeded()
	} else if id := s.siteID(); v.replays() && id != 0 {
		status.Site = archiver.LineageName(id)
	}
	if v.Phase == promoting && v.Fence == "" {
		status.Fence = v.Wait.describe(s.cfg.Host.Wall())
	}
	if status.Version != 0 {
		status.Time = status.Version.Time()
	}
	if v.replays() && v.Position != 0 {
		status.Delay = s.delay(&v.state)
		status.Ended = v.Ended
		status.Lag = v.lag(s.cfg.Host.Wall(), s.cfg.Archive.Interval)
	}
	if status.Lag > status.Delay+slowLag && status.Error == "" {
		status.Bottleneck = cmp.Or(v.Backlog, slowUpload)
	}
	return status
}

// lag returns how far the standby is behind: the age of its position, unless the primary seems to be idle. The primary seems idle
// if its last changes arrived promptly, and it has since been silent for no longer than idleSilence.
func (st *state) lag(now time.Time, interval time.Duration) time.Duration {
	age := max(now.Sub(st.Position.Time()), 0)
	arrival := max(st.Applied.Time().Sub(st.Position.Time()), 0)
	switch {
	case st.Error != "":
		return age
	case st.Ended:
		return 0
	case st.Backlog != "" || age > idleSilence+interval:
		return age
	case st.Applied != 0 && age-arrival <= arrival+2*interval:
		return arrival
	}
	return 0
}

func (s *Site) failingFor() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return time.Since(s.healthyAt)
}

// Alerts holds the messages of a site's alerts. A message is empty if its alert is not firing.
type Alerts struct {
	Behind        string // replay has stopped or lags, or there is no primary
	Superseded    string
	Conflict      string // another site may accept writes too
	Silent        string // on a primary: no standby sends heartbeats
	Unready       string // on a standby: this node could not take over. On a primary: no standby is fit for a switchover
	LostWrites    string // a restored site took over by itself, and discarded transactions
	LagNear       string // the bound on loss stops the writes, or soon will
	LagUnenforced string // the bound on loss is not being enforced
}

// Alerts returns the alerts as this node knows them. It does not wait.
func (s *Site) Alerts() Alerts {
	v, status := s.known.Load(), s.Status()
	s.mu.Lock()
	found := s.findings
	s.mu.Unlock()
	alerts := Alerts{Behind: s.behind(status), Silent: found[silentStandby], LostWrites: s.lostWrites(v)}
	alerts.LagNear, alerts.LagUnenforced = s.boundAlerts(v)
	alerts.Conflict = cmp.Or(found[strayLineage], found[forgedMarker], found[forgedCopy])
	if status.Role == base.SitePrimary {
		alerts.Conflict = cmp.Or(found[strayClaim], alerts.Conflict)
		alerts.Unready = found[unfitStandby]
	}
	switch {
	case status.Role == base.SiteSuperseded && v.Newcomer != "":
		alerts.Superseded = "this site refuses data calls, because " + v.Refusal
	case status.Role == base.SiteSuperseded:
		alerts.Superseded = "another site has taken over, and lacks this site's writes after " + archiver.FormatPoint(status.Version)
		if found[strayClaim] != "" {
			alerts.Superseded += "; " + found[strayClaim]
		}
	case status.Role == base.SiteDrill:
		alerts.Unready = "this site is in a drill, so it no longer follows the primary"
	case v.claimPending():
		alerts.Conflict = "this site was promoted by force, but " + status.Warning
	case v.Phase == primary && v.Confined.warning() != "":
		alerts.Conflict = status.Warning
	case v.Phase == following:
		alerts.Unready = found[failedProof]
	}
	return alerts
}

// lostWrites returns the alert about discarded transactions for a restored site that has taken over by itself. After a promotion
// there is no alert, because the operator has accepted the loss.
func (s *Site) lostWrites(v *view) string {
	a := s.cfg.Archiver()
	if a == nil || v.Phase != primary || v.Confined == nil {
		return ""
	}
	return a.Unretried()
}

// behind returns why replay needs attention, or "".
func (s *Site) behind(status base.StandbyStatus) string {
	behind := status.Lag > status.Delay+alertLag+2*s.cfg.Archive.Interval
	switch {
	case status.Role != base.SiteStandby:
		return ""
	case status.Error != "" && s.failingFor() < errorGrace && status.Lag < status.Delay+idleSilence:
		return ""
	case status.Error != "":
		return "the standby is not progressing: " + status.Error
	case status.Ended && status.Transition == "" && s.since(status.Version) > status.Delay+alertLag:
		return "the primary was demoted, and no site has been promoted"
	case behind:
		causes := map[string]string{
			slowUpload:   "the primary is down, or its uploads cannot keep up",
			slowDownload: "downloads from the archive cannot keep up",
			slowApply:    "its own writes cannot keep up",
		}
		return fmt.Sprintf("the standby is %v behind: %s", status.Lag.Round(time.Second), causes[status.Bottleneck])
	}
	return ""
}
