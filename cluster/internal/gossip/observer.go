package gossip

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// observeInterval is the time between two rounds of an Observer, and the timeout of each.
	observeInterval = time.Second
	// observedAtOnce is how many members an Observer asks per round. It asks several because one may be partitioned from the rest.
	observedAtOnce = 3
	// observationAge is how long an Observer keeps its member list without any answer. Gossip would keep it for about as long.
	observationAge = 5 * time.Second

	descriptionVersion = 1
	// maxDescribed bounds the members in a description. It exceeds the limit of 200 nodes because restarted and removed nodes linger.
	maxDescribed = 1024
	// maxAnnouncementBytes is memberlist's size limit for node metadata.
	maxAnnouncementBytes = 512
)

// description is what a member tells an Observer.
type description struct {
	node    string
	clock   []byte // see appendClock
	members []Member
}

// Describe returns the members as this node knows them, for an Observer.
//
//	version u8 | node | clock | count | for each: address | suspect u8 | announcement
func (g *Gossip) Describe() []byte {
	buf := wire.AppendString([]byte{descriptionVersion}, g.cfg.NodeID)
	buf = wire.AppendBytes(buf, appendClock(nil, g.cfg.Clock()))
	members := g.Members()
	return wire.AppendList(buf, members[:min(len(members), maxDescribed)], func(buf []byte, m Member) []byte {
		a := announcement{cluster: clusterHash(g.cfg.ClusterID), id: m.ID, Meta: m.Meta}
		suspect := byte(0)
		if m.Suspect {
			suspect = 1
		}
		return wire.AppendBytes(append(wire.AppendString(buf, m.Addr), suspect), a.append(nil))
	})
}

// decodeDescription is the inverse of Describe. It refuses the members of another cluster.
func decodeDescription(buf []byte, cluster string) (description, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != descriptionVersion {
		r.Fail("version %d", v)
	}
	d := description{node: r.String(maxNodeIDBytes), clock: r.Bytes(maxAnnouncementBytes)}
	d.members = wire.ReadList(r, maxDescribed, 3, func(r *wire.Reader) Member {
		m := Member{Addr: r.String(maxAddressBytes), Suspect: r.Byte() != 0}
		a, err := decodeAnnouncement(r.Bytes(maxAnnouncementBytes))
		if err != nil || a.cluster != clusterHash(cluster) {
			r.Fail("the node at %s is not of this cluster", m.Addr)
		}
		m.ID, m.Meta = a.id, a.Meta
		return m
	})
	if err := r.Close(); err != nil {
		return description{}, fmt.Errorf("%w: description of the members: %w", base.ErrInvalid, err)
	}
	return d, nil
}

// ObserverConfig configures an Observer.
type ObserverConfig struct {
	ClusterID string
	Clock     base.Clock
	// Sources returns the addresses of members, the best first. If lost is set, no member has answered in the last round.
	Sources func(lost bool) []string
	// Ask returns the result of Describe at an address.
	Ask func(ctx context.Context, addr string) ([]byte, error)
}

// Observer replaces Gossip on a node without replicas, and polls members for their view. Such nodes come and go faster than
// memberlist would notice, and must not be able to make a member suspect. An Observer is safe for concurrent use.
type Observer struct {
	cfg     ObserverConfig
	clocks  clocks
	members atomic.Pointer[[]Member]
	changed chan struct{} // buffered; Members has changed
	stop    context.CancelFunc
	worker  sync.WaitGroup
}

// Observe starts an Observer. Close must be called.
func Observe(cfg ObserverConfig) *Observer {
	o := &Observer{cfg: cfg, clocks: clocks{now: cfg.Clock, offsets: map[string]Offset{}}, changed: make(chan struct{}, 1)}
	o.members.Store(&[]Member{})
	ctx, stop := context.WithCancel(context.Background())
	o.stop = stop
	o.worker.Go(func() { o.run(ctx) })
	return o
}

func (o *Observer) run(ctx context.Context) {
	answered, lost := time.Now(), false
	for ctx.Err() == nil {
		began, sources := time.Now(), o.cfg.Sources(lost)
		asked := observedAtOnce
		if lost {
			asked = maxTargets
		}
		if lost = !o.round(ctx, sources[:min(len(sources), asked)]); !lost {
			answered = time.Now()
		} else if time.Since(answered) >= observationAge {
			o.publish(nil)
		}
		backoff.Sleep(ctx, observeInterval-time.Since(began))
	}
}

// round asks some members, and reports whether any has answered.
func (o *Observer) round(ctx context.Context, sources []string) bool {
	ctx, cancel := context.WithTimeout(ctx, observeInterval)
	defer cancel()
	answers := make(chan *description, len(sources))
	for _, addr := range sources {
		o.worker.Go(func() { answers <- o.ask(ctx, addr) })
	}
	var all []description
	for range sources {
		d := <-answers
		if d == nil {
			continue
		}
		if all = append(all, *d); len(o.Members()) == 0 { // publish the first answer at once, without waiting for a dead source
			o.publish(merge(all))
		}
	}
	if len(all) > 0 {
		o.publish(merge(all))
	}
	return len(all) > 0
}

// ask requests the description of the member at addr, and records its clock. It returns nil if there is no valid answer.
func (o *Observer) ask(ctx context.Context, addr string) *description {
	began := time.Now()
	buf, err := o.cfg.Ask(ctx, addr)
	if err != nil {
		return nil
	}
	d, err := decodeDescription(buf, o.cfg.ClusterID)
	if err != nil {
		return nil
	}
	o.clocks.add(d.node, time.Since(began), d.clock)
	return &d
}

// merge returns the members that any description lists, ordered by ID. A member's entry about itself takes precedence.
// Otherwise the member is alive if any description says so.
func merge(all []description) []Member {
	byID := map[string]Member{}
	for _, d := range all {
		for _, m := range d.members {
			have, found := byID[m.ID]
			refutes := have.Suspect && !m.Suspect
			if !found || refutes || m.ID == d.node {
				byID[m.ID] = m
			}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}

func (o *Observer) publish(members []Member) {
	if !slices.Equal(members, o.Members()) {
		o.members.Store(&members)
		notify(o.changed)
	}
}

// Members is Gossip.Members, without this node.
func (o *Observer) Members() []Member { return *o.members.Load() }

// Changed is Gossip.Changed.
func (o *Observer) Changed() <-chan struct{} { return o.changed }

// Offsets is Gossip.Offsets.
func (o *Observer) Offsets() map[string]Offset { return o.clocks.all() }

// SetMeta does nothing, because an Observer publishes nothing.
func (o *Observer) SetMeta(Meta) {}

// Leave does nothing, because an Observer is not a gossip member.
func (o *Observer) Leave(context.Context) error { return nil }

// Close stops the Observer. No goroutine is left when it returns.
func (o *Observer) Close() error {
	o.stop()
	o.worker.Wait()
	return nil
}
