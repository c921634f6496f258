package sites

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// usualRetention outlasts every run, so each retry must be recognized.
const usualRetention = 24 * time.Hour

// The archives of some runs are pruned within minutes. The lifecycle rule has the margin that the manual asks for.
const (
	shortRetention = 3 * time.Minute
	shortBaseEvery = 2 * time.Minute
	lifecycleAge   = 2*shortRetention + 2*shortBaseEvery
)

// oldDisks are the machines of a primary that was replaced.
type oldDisks struct {
	nodes []*simNode
	at    time.Time
}

// simNode is a machine with its flags.
type simNode struct {
	addr      string // empty for a standalone node
	dir       string
	delay     time.Duration
	retention time.Duration
	ownKey    bool // its master key is not that of the pair
	settings
}

// simSite is one site of a pair in simulated time. Only the operator's goroutine changes it.
type simSite struct {
	world           *world
	name            string
	size            int
	archive, source *storeLink
	elsewhere       *storeLink    // its archive after a move
	leftArchive     time.Time     // when it last gave up or moved its archive
	wasSuspended    bool          // at the last check
	boundSince      time.Time     // the first check after the last suspension
	usuallyStandby  bool          // its usual flags include --standby
	usualDelay      time.Duration // of its usual flags
	unpaired        bool          // it has no --standby-source
	unarchived      bool          // it has no --archive
	wasPrimary      bool          // when it last stopped
	wasSplit        bool          // it last stopped as one of two primaries, so it may write its claim only when it starts
	overtaken       atomic.Bool   // the other site was promoted by force since this one became the primary
	retired         []oldDisks
	nodes           []*simNode
	cannotStart     bool // the last attempt to follow the advice has failed
	quorumLost      bool // all machines but the first are gone

	mu      sync.Mutex // protects running, which the payer reads
	running []*cache.Cache
}

func (s *simSite) caches() []*cache.Cache {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.running), func(c *cache.Cache) bool { return c == nil })
}

func (s *simSite) isUp() bool { return len(s.caches()) > 0 }

func (s *simSite) admin() *cache.Admin { return s.caches()[0].Admin() }

// role returns "" while the site is down.
func (s *simSite) role() cache.SiteRole {
	if !s.isUp() {
		return ""
	}
	return s.caches()[0].SiteRole()
}

func (s *simSite) options(i int) cache.Options {
	n := s.nodes[i]
	opts := cache.Options{Dir: n.dir, Shards: 4, NodeID: fmt.Sprint(s.name, i)}
	opts.Storage = cache.StorageOptions{MemTableBytes: 2 << 20, BlockCacheBytes: 1 << 20, ReadCacheBytes: 1 << 20}
	opts.Requests.Retention = n.retention
	if !s.unarchived && !n.noArchive {
		opts.Archive.Store = nodeLink{s.archive, i}
		if n.movedArchive {
			opts.Archive.Store = s.elsewhere
		}
		setMaxLag(&opts, n.maxLag)
	}
	if s.world.prunes {
		opts.Archive.Retention, opts.Archive.BaseEvery = shortRetention, shortBaseEvery
	}
	if !s.unpaired && !n.noSource {
		opts.Standby = cache.StandbyOptions{Source: s.source, Reads: true, Delay: n.delay}
		if n.movedSource {
			opts.Standby.Source = &storeLink{store: newMemoryStore()}
		}
	}
	if s.world.encrypted {
		opts.Security.Encryption.Keys = testkit.Keys(1)
	}
	if n.ownKey {
		opts.Security.Encryption.Keys = testkit.Keys(2)
	}
	return opts
}

// startNode starts a machine. The first one has no seeds, as in the manual.
func (s *simSite) startNode(i int, asStandby bool) error {
	opts := s.options(i)
	opts.Standby.Bootstrap = asStandby && !s.nodes[i].noSource
	if s.size > 1 {
		opts.Cluster = cache.ClusterOptions{Addr: s.nodes[i].addr, Insecure: true}
	}
	if i > 0 {
		opts.Cluster.Peers = []string{s.nodes[0].addr}
	}
	ctx, cancel := context.WithTimeout(s.world.t.Context(), 2*time.Minute)
	defer cancel()
	c, err := s.world.network.OpenWith(ctx, opts)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.running[i] = c
	return err
}

// start starts the machines that are down. After an error, all are down.
func (s *simSite) start(asStandby bool) error {
	if s.wasSplit {
		s.world.split = true
		s.wasSplit = false
	}
	errs := make([]error, s.size)
	entries, _ := os.ReadDir(s.nodes[s.size-1].dir)
	joining := len(entries) == 0
	var starts sync.WaitGroup
	for i, c := range slices.Clone(s.running) {
		if c != nil || i > 0 && s.quorumLost {
			continue
		}
		starts.Go(func() { errs[i] = s.startNode(i, asStandby) })
		if joining {
			starts.Wait()
			if errs[i] != nil {
				break
			}
		}
	}
	starts.Wait()
	err := errors.Join(errs...)
	if err != nil {
		s.stop()
	} else if joining && s.size > 1 {
		time.Sleep(10 * time.Second) // until every node has its replicas
	}
	return err
}

func (s *simSite) stopNode(i int) {
	s.mu.Lock()
	c := s.running[i]
	s.running[i] = nil
	s.mu.Unlock()
	if c != nil {
		must(s.world.t, c.Close())
	}
}

// inspect starts the first machine alone and without archives, as someone does to look at restored data.
func (s *simSite) inspect() error {
	opts := s.options(0)
	opts.Archive, opts.Standby = cache.ArchiveOptions{}, cache.StandbyOptions{}
	c, err := cache.Open(opts)
	if err != nil {
		return err
	}
	return c.Close()
}

// acceptsWrite makes a write that leaves no key.
func (s *simSite) acceptsWrite(ctx context.Context) bool {
	return slices.ContainsFunc(s.caches(), func(c *cache.Cache) bool {
		bounded, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		_, err := c.MultiPut(bounded, []cache.Op{cache.DeleteOp(cache.K("job", ""))})
		return err == nil
	})
}

func (s *simSite) eachLink(change func(*storeLink)) {
	change(s.archive)
	change(s.source)
}

func (s *simSite) stop() {
	if s.isUp() {
		s.wasPrimary = s.role() == cache.SitePrimary
		s.wasSplit = s.wasPrimary && s.world.split
	}
	var stops sync.WaitGroup
	for i := range s.running {
		stops.Go(func() { s.stopNode(i) })
	}
	stops.Wait()
}

// crash stops the site without a last upload. Every acknowledged write is on disk in any case.
func (s *simSite) crash() {
	wasDown := s.archive.down.Swap(true)
	s.stop()
	s.archive.down.Store(wasDown)
}

// replaceMachines crashes the site, and gives it empty disks and its usual flags.
func (s *simSite) replaceMachines() {
	s.crash()
	if s.wasPrimary && !s.quorumLost {
		s.retired = append(s.retired, oldDisks{s.nodes, time.Now()})
	}
	s.wasPrimary = false
	s.wasSplit = false
	s.overtaken.Store(false)
	s.quorumLost = false
	s.nodes = nil
	for range s.size {
		n := &simNode{dir: s.world.t.TempDir(), delay: s.usualDelay, retention: usualRetention}
		n.maxLag = s.world.maxLag
		if s.size > 1 {
			s.world.ports++
			n.addr = fmt.Sprint("127.0.0.1:", s.world.ports)
		}
		s.nodes = append(s.nodes, n)
	}
}

// wipe is replaceMachines for a site whose writes are gone with its disks, unless it has uploaded them.
func (s *simSite) wipe() {
	s.replaceMachines()
	s.world.ledger.forgive(s, cache.Version(s.archive.uploaded.Load()))
}

// rebuild makes the site a new standby.
func (s *simSite) rebuild() error {
	s.wipe()
	return s.start(true)
}

// recoverFirstNode builds a new site from the directory of the first machine.
func (s *simSite) recoverFirstNode() error {
	old := s.nodes[0].dir
	s.wipe()
	if _, err := cache.Recover(s.world.t.Context(), cache.Remains{Dirs: []string{old}}, s.options(0)); err != nil {
		return err
	}
	return s.start(s.usuallyStandby)
}

// alerts returns the names of the alerts of all nodes.
func (s *simSite) alerts() (names []string) {
	for _, c := range s.caches() {
		alerts, _ := c.Admin().Alerts(s.world.t.Context())
		for _, a := range alerts {
			names = append(names, a.Name)
		}
	}
	return names
}

func (s *simSite) status() cache.StandbyStatus {
	if !s.isUp() {
		return cache.StandbyStatus{}
	}
	status, _ := s.admin().StandbyStatus(s.world.t.Context())
	return status
}

// call runs an administrative call, as cachectl would.
func (s *simSite) call(do func(context.Context, *cache.Admin) (cache.StandbyStatus, error)) error {
	if !s.isUp() {
		return errors.New("the site is down")
	}
	ctx, cancel := context.WithTimeout(s.world.t.Context(), 2*time.Minute)
	defer cancel()
	_, err := do(ctx, s.admin())
	return err
}

func (s *simSite) demote() error {
	return s.call(func(ctx context.Context, a *cache.Admin) (cache.StandbyStatus, error) { return a.Demote(ctx) })
}

func (w *world) promoteForDrill(s *simSite) error {
	return s.promote(cache.PromoteOptions{Force: true, Drill: w.fault != drillByForce})
}

func (s *simSite) promote(opts cache.PromoteOptions) error {
	return s.call(func(ctx context.Context, a *cache.Admin) (cache.StandbyStatus, error) {
		status, err := a.Promote(ctx, opts)
		if err != nil || opts.Drill {
			return status, err
		}
		s.overtaken.Store(false)
		if opts.Force {
			s.world.ledger.discard(s.world.other(s), status.Version)
		}
		return status, nil
	})
}
