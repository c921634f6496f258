package archiver

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// appointmentTime is how long an appointment lasts. The leader renews it every second, or every four while a node is down.
	appointmentTime = 10 * time.Second
	// OfferTime is the timeout of a node's test of whether it could take over. The result is valid until the same deadline.
	OfferTime = 10 * time.Second
	// DutyInterval is how often Supervise and Offer check whether they have to act.
	DutyInterval = time.Second
	// maxHandoverDelay bounds the backoff between handovers, when the appointed nodes cannot archive either.
	maxHandoverDelay = 5 * time.Minute
)

// DutyRequest is what the leader of the catalog tells all members.
type DutyRequest struct {
	Seek    bool   // asks the member to test whether it could take over
	Appoint string // the node that is appointed to archive, if any
}

// DutyAnswer is the response of a member that has an archive.
type DutyAnswer struct {
	Stalled bool // the member is the archiving node, but cannot archive
	Able    bool // the member can take over
}

// Members is the cluster, as the supervising node sees it.
type Members interface {
	LeadsCatalog() bool
	// Stalled reports whether this node should archive but cannot.
	Stalled() bool
	// Ask passes a request to [Duty.Note] on all members, and returns their answers by node.
	Ask(ctx context.Context, r DutyRequest) map[string]DutyAnswer
}

// Duty decides which member has the duty to archive: the leader of the catalog, unless the leader has appointed another node.
type Duty struct {
	seekRequested atomic.Bool // the leader is looking for a node that can take over
	able          atomic.Bool // this node's latest test has shown that it can take over

	mu        sync.Mutex // protects the fields below
	appointed string
	until     time.Time
}

func (d *Duty) appoint(node string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.appointed, d.until = node, time.Now().Add(appointmentTime)
}

// holder returns the appointed node, or "".
func (d *Duty) holder() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Now().After(d.until) {
		return ""
	}
	return d.appointed
}

// Note records the appointment or the search that a request of the leader announces.
func (d *Duty) Note(r DutyRequest) {
	if r.Appoint != "" {
		d.appoint(r.Appoint)
	}
	if r.Seek {
		d.seekRequested.Store(true)
	}
}

// Able reports whether this node's latest test, within OfferTime, has shown that it can take over.
func (d *Duty) Able() bool { return d.able.Load() }

// IsHeldBy reports whether node is the one that should archive. leads says whether node leads the catalog.
func (d *Duty) IsHeldBy(node string, leads bool) bool {
	holder := d.holder()
	if holder == "" {
		return leads
	}
	return holder == node
}

// Supervise hands the archiving to another node if the archiving node is stalled. It acts only on the leader of the catalog.
func (d *Duty) Supervise(ctx context.Context, a *Archiver, members Members) {
	self := a.source.Identity().NodeID
	var handedOver time.Time
	handovers, stalled := 0, false
	for backoff.Sleep(ctx, DutyInterval) {
		holder := d.holder()
		if holder == "" {
			holder = self
		}
		if !members.LeadsCatalog() {
			continue
		}
		if holder == self && !members.Stalled() {
			continue
		}
		request := DutyRequest{Seek: stalled || holder == self}
		if holder != self {
			request.Appoint = holder
		}
		answers := members.Ask(ctx, request)
		current, responds := answers[holder]
		stalled = !responds || current.Stalled
		if !stalled && time.Since(handedOver) > time.Minute {
			handovers = 0
		}
		next := nextArchiver(a.source.Nodes(), answers, holder)
		switch {
		case !responds && next == "" && request.Seek:
			next = self // the leader takes the duty back, and raises the alert if it cannot archive either
		case !stalled || time.Since(handedOver) < backoff.Delay(OfferTime/2, maxHandoverDelay, handovers):
			continue
		}
		if next != "" && next != holder {
			a.logger.Warn("the archiving node cannot archive; handing over", "from", holder, "to", next)
			d.appoint(next)
			members.Ask(ctx, DutyRequest{Appoint: next})
			handedOver, stalled = time.Now(), false
			handovers++
		}
	}
}

// nextArchiver returns the next member after the holder that can take over, or "".
func nextArchiver(nodes []string, answers map[string]DutyAnswer, holder string) (next string) {
	for _, node := range nodes {
		switch {
		case node == holder || !answers[node].Able:
		case node > holder:
			return node
		case next == "":
			next = node
		}
	}
	return next
}

// Offer runs until ctx ends. Whenever the leader is looking for a node that can take over, Offer tests whether this node could,
// and publishes the result through Able.
func (d *Duty) Offer(ctx context.Context, a *Archiver) {
	for backoff.Sleep(ctx, DutyInterval) {
		if !d.seekRequested.Swap(false) || a.source.Leads() {
			continue
		}
		bounded, cancel := context.WithTimeout(ctx, OfferTime)
		d.able.Store(a.CanTakeOver(bounded) == nil)
		<-bounded.Done()
		cancel()
		d.able.Store(false)
	}
}
