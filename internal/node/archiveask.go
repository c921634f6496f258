package node

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/node/internal/standby"
)

const (
	// basePollInterval is how often ArchiveBase asks whether the base is complete.
	basePollInterval = 500 * time.Millisecond
	// baseFailureTime is how long ArchiveBase keeps waiting while archiving fails. It is longer than a failover takes.
	baseFailureTime = 20 * time.Second
)

// archiveRequest holds the parameters of a question whose Archive field is set. Version 0.2.0 ignores it.
type archiveRequest struct {
	Check      bool               `json:"check,omitempty"`     // check the object store before responding
	Seek       bool               `json:"seek,omitempty"`      // test whether the receiver could take over archiving
	Look       bool               `json:"look,omitempty"`      // a node without replicas rereads the site's state first
	Appoint    string             `json:"appoint,omitempty"`   // the node that is to archive
	BaseAfter  time.Time          `json:"base_after,omitzero"` // take a base backup after this time, which comes from archiveAnswer.Now
	Suspension standby.Suspension `json:"suspension,omitzero"` // whether the bound on loss is suspended
}

// archiveAnswer is the response to a question whose Archive field is set. A node without an archive sends only Settings and Lease.
// Version 0.2.0 sends only Status.
type archiveAnswer struct {
	Status   *base.ArchiveStatus `json:"archive_status,omitempty"`
	Position archiver.Position   `json:"archive_position,omitzero"`
	Now      time.Time           `json:"archive_now,omitzero"`
	Origin   string              `json:"archive_origin,omitempty"`
	Stalled  bool                `json:"archive_stalled,omitempty"`
	Able     bool                `json:"archive_able,omitempty"`
	BaseDone bool                `json:"archive_base_done,omitempty"`
	Settings *standby.Settings   `json:"site_settings,omitempty"` // version 0.3.0 does not send it
	Lease    standby.LeaseReport `json:"site_lease,omitzero"`
}

func (n *Node) answerArchive(ctx context.Context, r archiveRequest) archiveAnswer {
	n.site.NoteSuspension(r.Suspension)
	if r.Look {
		n.site.PollState(ctx)
	}
	a := n.archiver.Load()
	if a == nil {
		return archiveAnswer{Settings: new(n.settings()), Lease: n.site.LeaseReport()}
	}
	if n.member != nil {
		n.member.archiveDuty.Note(archiver.DutyRequest{Seek: r.Seek, Appoint: r.Appoint})
	}
	if r.Check {
		a.Check(ctx)
	}
	done := !r.BaseAfter.IsZero() && a.RequestBase(r.BaseAfter)
	return archiveAnswer{
		Status: n.ownArchiveStatus(), Position: a.Position(), Now: time.Now(), Origin: n.journal.Origin(),
		Stalled: n.archiverStalled(a), Able: n.member != nil && n.member.archiveDuty.Able(), BaseDone: done, Settings: new(n.settings()),
		Lease: n.site.LeaseReport(),
	}
}

// askMembers sends r to all members, and returns the responses that arrive, by node ID.
func (n *Node) askMembers(ctx context.Context, r archiveRequest) map[string]archiveAnswer {
	if n.member == nil {
		return nil
	}
	answers := map[string]archiveAnswer{}
	asked, _ := json.Marshal(question{Archive: true, ArchiveRequest: r}) // a question can always be encoded
	for _, a := range n.member.cluster.AskAll(ctx, asked) {
		var answer archiveAnswer
		if a.Err == nil && json.Unmarshal(a.Body, &answer) == nil {
			answers[a.Node] = answer
		}
	}
	return answers
}

// askAboutArchive returns the responses of the members that have an archive. It also passes the archive positions that they report to
// this node's archiver.
func (n *Node) askAboutArchive(ctx context.Context, r archiveRequest) map[string]archiveAnswer {
	answers := n.askMembers(ctx, r)
	maps.DeleteFunc(answers, func(_ string, answer archiveAnswer) bool { return answer.Status == nil })
	for _, answer := range answers {
		if own := n.archiver.Load(); own != nil {
			own.Learn(archiver.Position{
				Lineage: answer.Status.Lineage, Archived: answer.Status.Version,
				Base: base.VersionAt(answer.Status.LastBase), Enabled: answer.Position.Enabled,
			})
		}
	}
	return answers
}

// askArchiver returns the response of the archiving node. If no node is archiving, it returns that of any node with an archive.
func (n *Node) askArchiver(ctx context.Context, r archiveRequest) archiveAnswer {
	best := n.answerArchive(ctx, r)
	if best.Status != nil && best.Status.Node != "" {
		return best
	}
	for _, other := range n.askAboutArchive(ctx, r) {
		if best.Status == nil || other.Status.Node != "" && other.Status.Version >= best.Status.Version {
			best = other
		}
	}
	return best
}

// ArchiveBase makes the archiving node take a base backup, and waits for it.
func (n *Node) ArchiveBase(ctx context.Context) (status base.ArchiveStatus, err error) {
	err = n.manage(ctx, call{name: "archivebase"}, -1, n.beginOnPrimary, func() (err error) {
		status, err = n.awaitBase(ctx)
		return err
	})
	return status, err
}

func (n *Node) awaitBase(ctx context.Context) (none base.ArchiveStatus, _ error) {
	var request archiveRequest
	for working := time.Now(); ; {
		answer := n.askArchiver(ctx, request)
		status := answer.Status
		switch {
		case status == nil:
			return none, fmt.Errorf("%w: continuous backup is off; set Options.Archive or --archive", base.ErrInvalid)
		case answer.Now.IsZero():
			return none, fmt.Errorf("%w: the archiving node runs an older version; upgrade it first", base.ErrUnavailable)
		case answer.BaseDone:
			return *status, nil
		case status.Node != "" && request.BaseAfter.IsZero():
			request.BaseAfter = answer.Now
			continue
		case status.Node != "" && status.LastError == "":
			working = time.Now()
		}
		err := n.begin(ctx)
		if time.Since(working) > baseFailureTime {
			err = fmt.Errorf("%w: the base backup is not complete: %s", base.ErrUnavailable, cmp.Or(status.LastError, "no node is archiving"))
		}
		if err == nil && !backoff.Sleep(ctx, basePollInterval) {
			err = base.ContextEndedError(ctx)
		}
		if err != nil { // the archiving node keeps trying
			return none, &base.Error{Outcome: base.OutcomeUnknown, Err: err}
		}
	}
}

// Origin implements archiver.Source.
func (s archiveSource) Origin(ctx context.Context) string {
	origin := s.n.journal.Origin()
	for _, answer := range s.n.askAboutArchive(ctx, archiveRequest{}) {
		origin = cmp.Or(origin, answer.Origin)
	}
	return cmp.Or(origin, "original data (no restore on record)")
}

// Finalized implements archiver.Source.
func (s archiveSource) Finalized() bool { return s.n.Finalized() }

// Nodes implements archiver.Source.
func (s archiveSource) Nodes() []string {
	if s.n.member == nil {
		return []string{s.n.id}
	}
	return slices.Sorted(slices.Values(s.n.member.cluster.Members()))
}

// CountKeys implements archiver.Source.
func (s archiveSource) CountKeys(ctx context.Context) (int64, error) {
	return s.n.host.Count(ctx, base.All(), base.ReadOptions{})
}

// AllowPlaintext implements archiver.Source.
func (s archiveSource) AllowPlaintext(ctx context.Context) error {
	return s.n.backupKeys.AllowPlaintext(ctx)
}

// archiverStalled reports whether this node should archive but cannot.
func (n *Node) archiverStalled(a *archiver.Archiver) bool {
	return a.Stalled(n.site.StoredMaxLag(), n.site.TimeSinceListing())
}

// dutyMembers implements archiver.Members.
type dutyMembers struct{ n *Node }

// LeadsCatalog implements archiver.Members.
func (m dutyMembers) LeadsCatalog() bool { return m.n.member.cluster.LeadsCatalog() }

// Stalled implements archiver.Members.
func (m dutyMembers) Stalled() bool { return m.n.archiverStalled(m.n.archiver.Load()) }

// Ask implements archiver.Members.
func (m dutyMembers) Ask(ctx context.Context, r archiver.DutyRequest) map[string]archiver.DutyAnswer {
	answers := map[string]archiver.DutyAnswer{}
	for node, a := range m.n.askAboutArchive(ctx, archiveRequest{Seek: r.Seek, Appoint: r.Appoint}) {
		answers[node] = archiver.DutyAnswer{Stalled: a.Stalled, Able: a.Able}
	}
	return answers
}
