package base

import "time"

// SiteRole says whether a cluster or standalone node accepts writes.
type SiteRole string

// The roles of a site.
const (
	SitePrimary    SiteRole = "primary"
	SiteStandby    SiteRole = "standby"
	SiteSuperseded SiteRole = "superseded"
	SiteDrill      SiteRole = "drill"
)

// The allowed range of a bound on loss.
const (
	MinArchiveLag = 2 * time.Second
	MaxArchiveLag = time.Hour
)

// RequestLimits specifies how many request IDs each shard retains, and for how long.
type RequestLimits struct {
	Retention time.Duration `json:"retention_ns"`
	PerShard  int           `json:"per_shard"`
}

// AtLeast returns the larger of each limit.
func (l RequestLimits) AtLeast(other RequestLimits) RequestLimits {
	return RequestLimits{Retention: max(l.Retention, other.Retention), PerShard: max(l.PerShard, other.PerShard)}
}

// StandbyStatus describes the role of a site, and how far a standby is behind.
type StandbyStatus struct {
	Role SiteRole `json:"role"`
	// Transition is "demoting" or "promoting" while the role changes. Role is
	// SiteStandby during both.
	Transition string `json:"transition,omitempty"`
	// Lineage is the history that a standby follows, or that a promotion started.
	Lineage string `json:"lineage,omitempty"`
	// Version and Time are the point up to which a standby has all transactions. On
	// a primary they are the point of its promotion, if any. On a superseded site
	// they are the point after which the new primary lacks its writes.
	Version Version   `json:"version"`
	Time    time.Time `json:"time,omitzero"`
	// Lag is how far a standby is behind, including Delay. It is 0 if the standby
	// has everything and the primary is idle or demoted.
	Lag   time.Duration `json:"lag_ns"`
	Delay time.Duration `json:"delay_ns,omitempty"` // as stored with the data
	// Bottleneck is set if Lag exceeds Delay by ten seconds. It is "upload" if
	// changes reach the archive late or not at all, "download" if reading the
	// archive takes most of the time, and "apply" if the standby's writes do.
	Bottleneck string `json:"bottleneck,omitempty"`
	// Ended reports that the primary was demoted and the standby has all its writes.
	Ended bool `json:"ended,omitempty"`
	// Error says why replay or a change of role is not progressing, or why a new or
	// restored site has not become the primary.
	Error string `json:"error,omitempty"`
	// Warning says what a forced promotion has left undone.
	Warning string `json:"warning,omitempty"`
	// Fence says what a forced promotion has observed about the old primary's writes.
	// While the promotion waits for the bound on loss, it says for how long.
	Fence string `json:"fence,omitempty"`
	// Site identifies a standby among the [KnownStandby] entries of its primary.
	Site string `json:"site,omitempty"`
	// MaxLag is the bound on loss that a primary has published, or 0. It is void while
	// MaxLagSuspended is set, which includes a removed bound that the archive may still
	// show. LagExceeded reports that the bound stops the writes on this node.
	MaxLag          time.Duration `json:"max_lag_ns,omitempty"`
	MaxLagSuspended bool          `json:"max_lag_suspended,omitempty"`
	LagExceeded     bool          `json:"lag_exceeded,omitempty"`
}

// KnownStandby is a standby as its heartbeats show it to the primary.
type KnownStandby struct {
	// Site is its StandbyStatus.Site, and Node the node that replays. Both are empty for
	// the standbys of version 0.4.0, which share one entry.
	Site string `json:"site"`
	Node string `json:"node"`
	// NewestFormat is the newest format that its release supports.
	NewestFormat int       `json:"newest_format"`
	Seen         time.Time `json:"seen"`
	// CanBeFollowed reports that the primary reads the standby's own archive, so that it
	// could follow it after a switchover. It is false for version 0.4.0, which does not tell.
	CanBeFollowed bool `json:"can_be_followed"`
}
