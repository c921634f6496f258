package node

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/indexes"
	"github.com/distributedcache/cache/internal/node/internal/backupjobs"
	"github.com/distributedcache/cache/internal/node/internal/credentials"
	"github.com/distributedcache/cache/internal/node/internal/journal"
	"github.com/distributedcache/cache/internal/node/internal/standby"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security/audit"
	"github.com/distributedcache/cache/storage"
)

// Tx is a transaction on its way.
type Tx = replication.Tx

// RangeBatch is a batch that deletes ranges, and runs as an Update.
type RangeBatch = replication.RangeBatch

// Node is an open cache in the hands of one caller. Its methods may be called concurrently.
type Node struct {
	*core
	who *session // nil is the process, which may do everything
}

// core is what all callers share.
type core struct {
	cfg              Config
	id               string
	opened           time.Time
	store            *storage.Store
	host             *replication.Host
	member           *member // nil without a cluster
	metrics          *metrics.Set
	life             lifecycle
	refusals         pushback
	rules            policies
	eviction         ownEviction   // unused in a cluster
	recording        chan struct{} // holds an element while recordPolicy runs
	uses             tokenUses
	audit            *audit.Log // nil: off
	backups          backups.State
	schedule         *backupjobs.Schedule
	backupKeys       *backupjobs.Keys
	archiver         atomic.Pointer[archiver.Archiver] // nil without an archive, and until the node has opened
	site             *standby.Site
	restoredSite     standby.Origin // set if this start has given a restored directory its first state
	hadData          bool           // the directory existed before Open; known only with an archive
	outOfDescriptors atomic.Bool    // see lookDescriptors
	restartChecks    restartChecks
	credentials      *credentials.Source // nil without TLS
	certificate      *credentials.Watcher
	callbacks        callbacks
	watched          atomic.Bool // see metrics.Parts
	journal          *journal.Journal
	tables           tableWork
	applying         applyTime
	diskWaits        atomic.Int64 // a time.Duration, as the watcher has last seen it

	labels atomic.Pointer[map[string]string] // copied on write

	unregister func()
	stopWatch  context.CancelFunc
	workers    sync.WaitGroup
	// outside are goroutines that use disks and services of others, which may hang: Close gives up waiting for them.
	outside sync.WaitGroup
}

// Open opens a node. ctx bounds how long opening may take.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := alive(ctx); err != nil {
		return nil, &base.Error{Op: "open", Shard: -1, Outcome: base.OutcomeNotApplied, Err: err}
	}
	cfg.Cluster.takeNetwork(ctx)
	n, err := diskio.OpenWithin(ctx, func() (*Node, error) { return open(ctx, cfg.withDefaults()) })
	if err != nil {
		return nil, failOutside("open", err)
	}
	return n, nil
}

func open(ctx context.Context, cfg Config) (*Node, error) {
	n := &Node{core: &core{opened: cfg.Clock(), unregister: func() {}, stopWatch: func() {}}}
	n.cfg = n.callbacks.guard(cfg)
	n.recording = make(chan struct{}, 1)
	n.labels.Store(&cfg.Labels)
	n.life = lifecycle{Fence: diskio.NewFence(), onFatal: n.cfg.OnFatal, closed: make(chan struct{})}
	if err := n.openData(ctx); err != nil {
		n.leaveCallbacks()
		return nil, err
	}
	n.tables.keeper = indexes.NewKeeper(n.host)
	n.openBackupJobs()
	if err := alive(ctx); err != nil { // replaying a log cannot be interrupted
		return nil, errors.Join(err, n.Close())
	}
	if err := n.openSite(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if err := n.openAudit(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if err := n.register(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	if n.member != nil {
		if err := n.startMember(ctx); err != nil {
			return nil, errors.Join(err, n.Close())
		}
	}
	watching, cancel := context.WithCancel(context.Background())
	n.stopWatch = cancel
	if err := n.startEviction(watching); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	n.workers.Go(func() { n.watch(watching) })
	n.startBackupJobs(watching)
	if n.member != nil {
		n.workers.Go(func() { n.member.cluster.FinishRaise(watching) })
	}
	n.outside.Go(func() { n.watchMasterKey(watching) })
	archived := n.startArchive(watching)
	n.startSite(ctx, watching, archived)
	return n, nil
}

// openData opens the store and the shards. After an error nothing is open.
func (n *Node) openData(ctx context.Context) error {
	if err := n.cfg.checkUnusedDir(); err != nil {
		return err
	}
	if err := n.openCredentials(ctx); err != nil {
		return err
	}
	if err := n.checkBackupPlace(ctx); err != nil {
		return err
	}
	if err := n.bootstrapStandby(ctx); err != nil {
		return err
	}
	engine := n.cfg.engine()
	engine.Keys, engine.OnFence = cryptfs.Bind(ctx, engine.Keys), n.life.fence
	engine.BeforeStart = func(store *storage.Store) error { return n.splitIfWanted(ctx, store) }
	dir, err := claim(ctx, engine)
	if err != nil {
		return err
	}
	if err := n.checkArchive(ctx, dir); err != nil {
		dir.Release()
		return err
	}
	if n.cfg.Cluster != nil {
		return n.openMember(ctx, dir, engine)
	}
	return n.openAlone(dir, engine)
}

// openCredentials gets the certificate of a node of a cluster.
func (n *Node) openCredentials(ctx context.Context) (err error) {
	if cc := n.cfg.Cluster; cc != nil {
		n.credentials, err = credentials.Open(ctx, cc.credentialConfig())
	}
	n.certificate = &credentials.Watcher{Source: n.credentials, Clock: n.cfg.Clock, LeadTime: n.cfg.Alerts.CertificateExpiry, Alert: n.alert}
	return err
}

// register gives the metrics to the Registerer of the program. A panic of that, now or in Close, must not leave the directory locked.
func (n *Node) register() error {
	err := <-outside.Start(func() error {
		unregister, err := n.metrics.Register(n.cfg.Registerer, n.scrape)
		if err == nil {
			n.unregister = unregister
		}
		return err
	})
	if err != nil && !errors.Is(err, base.ErrInvalid) {
		return fmt.Errorf("%w: Observe.Registerer: %w", base.ErrInvalid, err)
	}
	return err
}

// claimPause is the pause between two attempts to get a directory that is in use.
const claimPause = 20 * time.Millisecond

// claim claims the directory of the node. While another process has it, such as one that is about to end, claim tries again
// until the deadline of ctx, if there is one.
func claim(ctx context.Context, engine storage.Config) (*storage.Directory, error) {
	for {
		dir, err := storage.Claim(engine)
		deadline, bounded := ctx.Deadline()
		if !errors.Is(err, base.ErrInUse) || !bounded || time.Until(deadline) < claimPause {
			return dir, err
		}
		select {
		case <-time.After(claimPause):
		case <-ctx.Done():
			return nil, err
		}
	}
}

// openAlone opens the store and the shards of a node by itself.
func (n *Node) openAlone(dir *storage.Directory, engine storage.Config) (err error) {
	if n.store, err = dir.Open(engine); err != nil {
		return err
	}
	if n.rules, err = openPolicy(dir, n.cfg.Clock); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.loadOwnEviction(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.observe(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if n.host, err = replication.OpenSolo(n.hostConfig()); err != nil {
		return errors.Join(err, n.store.Close())
	}
	return nil
}

// observe makes the instruments of the node, whose id is known by now.
func (n *Node) observe() error {
	n.id = n.store.Identity().NodeID
	n.journal = journal.New(journal.Config{
		Node: n.id, Clock: n.cfg.Clock, Logger: n.cfg.Logger, OnAlert: n.cfg.OnAlert, Files: n.store.Files(), CanSave: n.canSaveFiles, Data: n.store,
	})
	n.metrics = metrics.New(metrics.Config{
		Explain: func(key base.Key, took time.Duration) base.Stages {
			return n.host.Instruments().Explain(n.shardOf(key), took)
		},
		Node: n.id, SlowOp: n.cfg.SlowOp, Logger: n.cfg.Logger, OnAlert: n.journal.NoteAlert, Clock: n.cfg.Clock,
	})
	origin, err := n.journal.Load()
	if err != nil {
		return err
	}
	if err := n.placeRestoredSite(origin); err != nil {
		return err
	}
	n.journal.Addf(journal.KindNode, "", "started with version %s", base.ReadBuildInfo().Version)
	return nil
}

// canSaveFiles reports whether files that the node can do without may be written. The last space of a full disk is left to others.
func (n *Node) canSaveFiles() bool {
	return n.cfg.Dir != "" && n.store.Err() == nil && n.store.Writable() == nil
}

// hostConfig is how the shards are run, with or without peers.
func (n *Node) hostConfig() replication.Config {
	durability := n.cfg.Storage.Durability
	interval := time.Duration(0)
	if durability == storage.Relaxed && n.cfg.Dir != "" {
		interval = n.cfg.SyncInterval
	}
	return replication.Config{
		Store: n.store, Clock: n.cfg.Clock, Logger: n.cfg.Logger,
		Synced:       durability == storage.Synced && n.cfg.Dir != "",
		SyncInterval: interval, MaxInFlight: n.cfg.Limits.MaxInFlight, CallTimeout: n.cfg.Limits.CallTimeout,
		RequestRetention: n.cfg.Requests.Retention, MaxRequests: n.cfg.Requests.MaxPerShard, RequestsBeforeFormat070: n.cfg.Requests.BeforeFormat070,
		History:     n.cfg.History,
		MemoryBytes: n.cfg.Storage.MemTableBytes, // a node with small memtables has little memory
	}
}

// leaveTimeout bounds how long a node takes to leave its cluster before what waits for
// room on the disk is given up: longer than to wait for others that are about to take its
// place, to hand over and to end its transactions.
const leaveTimeout = 12 * time.Second

// Close finishes the writes that were accepted and closes the node. It is
// idempotent; every call returns after the node is closed, with the same error.
func (n *Node) Close() error {
	return n.life.close(func() error {
		defer n.leaveCallbacks()
		if err := n.store.Watchdog().UnlessLost(n.shut); err != nil {
			return n.fail("close", base.Key{}, -1, err)
		}
		return nil
	})
}

func (n *Node) shut() error {
	n.stopWatch()
	n.workers.Wait()
	n.leaveOutside()
	if err := <-outside.Start(func() error { n.unregister(); return nil }); err != nil {
		n.cfg.Logger.Error("failed to unregister the cache's metrics from Observe.Registerer", "error", err)
	}
	if n.member != nil {
		hurry := time.AfterFunc(leaveTimeout, n.store.StopWaiting)
		n.member.cluster.Close()
		hurry.Stop()
	}
	n.journal.Addf(journal.KindNode, "", "stopped")
	n.journal.Save()
	n.rules.ClosePolicy()
	n.store.StopWaiting()
	n.host.Close()
	err := n.store.Close()
	if n.audit != nil {
		n.audit.Close()
	}
	if n.member != nil {
		n.member.close()
	}
	return err
}

// leaveOutside waits for what uses disks and services of others. A call that hangs keeps no node from closing: its
// goroutine ends when it answers, and finds the node closed.
func (n *Node) leaveOutside() {
	done := make(chan struct{})
	go func() {
		defer close(done)
		n.outside.Wait()
	}()
	select {
	case <-done:
	case <-time.After(outside.Grace):
		n.cfg.Logger.Warn("the backup disk, archive or key provider is not responding; closing the node without waiting for it")
	}
}

// Done is closed when the node can no longer serve: it was closed or fenced.
func (n *Node) Done() <-chan struct{} { return n.life.Tripped() }

// Err returns why the node can no longer serve, nil while it can.
func (n *Node) Err() error { return n.life.Err() }

// Ready returns once every shard answers, however long that takes.
func (n *Node) Ready(ctx context.Context) error {
	err := n.begin(ctx)
	if err == nil {
		err = untilServed(ctx, n.life.Tripped(), func() error {
			if err := n.host.Barrier(ctx); err != nil {
				return err
			}
			if err := n.site.Confirm(ctx); err != nil {
				return err
			}
			if n.member != nil {
				if err := n.member.cluster.CheckCopies(ctx); err != nil {
					return err
				}
			}
			// After a start, sessions are refused until the catalog was reached.
			if _, err := n.rules.Policy(); errors.Is(err, base.ErrUnavailable) {
				return err
			}
			return nil
		})
	}
	if err != nil && n.life.Down() {
		err = n.life.refusal()
	}
	if err != nil {
		return base.WithEnd(ctx, n.fail("ready", base.Key{}, -1, err))
	}
	return nil
}

// readyPause is between two attempts of Ready: a shard without a leader has been waited for
// before one fails.
const readyPause = 100 * time.Millisecond

// untilServed tries until the outcome is another than ErrUnavailable, ctx ends, or the node
// does.
func untilServed(ctx context.Context, done <-chan struct{}, try func() error) error {
	for {
		err := try()
		if !errors.Is(err, base.ErrUnavailable) || ctx.Err() != nil {
			return err
		}
		select {
		case <-time.After(readyPause):
		case <-ctx.Done():
			return err
		case <-done:
			return err
		}
	}
}

// begin is the start of every operation: whether it can be served at all.
func (n *Node) begin(ctx context.Context) error {
	if n.life.ended.Load() {
		return n.life.refusal()
	}
	return n.auditable(ctx)
}

// auditable is begin for a change that a node can make even after it has failed.
func (n *Node) auditable(ctx context.Context) error {
	if n.audit != nil && n.cfg.Audit.Strict { // what could not be written down is refused
		if err := n.audit.Err(); err != nil {
			return err
		}
	}
	if n.member != nil {
		if err := n.member.cluster.CheckAudit(); err != nil {
			return err
		}
	}
	return alive(ctx)
}

// alive reports why a call with this context need not start.
func alive(ctx context.Context) error {
	if ctx == nil {
		return fmt.Errorf("%w: the context is nil; pass context.Background() instead", base.ErrInvalid)
	}
	if ctx.Err() != nil {
		return base.GivenUp(ctx)
	}
	return nil
}
