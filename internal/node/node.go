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

// Tx is a transaction in progress.
type Tx = replication.Tx

// RangeBatch is a batch that deletes ranges, and runs as an Update.
type RangeBatch = replication.RangeBatch

// Node is a handle to an open cache, with the permissions of one caller. Its methods may be called concurrently.
type Node struct {
	*core
	who *session // nil for the process itself, which has all permissions
}

// core is the state that all handles of a node share.
type core struct {
	cfg              Config
	id               string
	opened           time.Time
	store            *storage.Store
	host             *replication.Host
	member           *member // nil on a standalone node
	metrics          *metrics.Set
	life             lifecycle
	refusals         pushback
	rules            policies
	eviction         ownEviction   // unused in a cluster
	recording        chan struct{} // a semaphore that serializes recordPolicy
	uses             tokenUses
	audit            *audit.Log // nil if the audit log is off
	backups          backups.State
	schedule         *backupjobs.Schedule
	backupKeys       *backupjobs.Keys
	archiver         atomic.Pointer[archiver.Archiver] // nil without an archive, and until the node has opened
	site             *standby.Site
	restoredSite     standby.Origin // set on the first start of a restored directory that is a site of a pair
	hadData          bool           // the directory existed before Open; known only with an archive
	outOfDescriptors atomic.Bool    // see checkDescriptors
	restartChecks    restartChecks
	credentials      *credentials.Source // nil without TLS
	certificate      *credentials.Watcher
	callbacks        callbacks
	watched          atomic.Bool // whether the metrics of watches are exported; see metrics.Parts.Watched
	journal          *journal.Journal
	tables           tableWork
	applying         applyTime
	diskWaits        atomic.Int64 // how long the disk has been unresponsive (a time.Duration), as the alert loop last measured

	labels atomic.Pointer[map[string]string] // copied on write

	unregister func()
	stopWatch  context.CancelFunc
	workers    sync.WaitGroup
	// outside tracks the goroutines that use external disks and services. These may hang, so Close waits for them only briefly.
	outside sync.WaitGroup
}

// Open opens a node. ctx bounds how long opening may take.
func Open(ctx context.Context, cfg Config) (*Node, error) {
	if err := checkContext(ctx); err != nil {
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
		n.awaitCallbacks()
		return nil, err
	}
	n.tables.keeper = indexes.NewKeeper(n.host)
	n.openBackupJobs()
	if err := checkContext(ctx); err != nil { // ctx may have ended during openData, which cannot interrupt the replay of a log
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
	return n.openStandalone(dir, engine)
}

// openCredentials loads the certificate of a cluster node.
func (n *Node) openCredentials(ctx context.Context) (err error) {
	if cc := n.cfg.Cluster; cc != nil {
		n.credentials, err = credentials.Open(ctx, cc.credentialConfig())
	}
	n.certificate = &credentials.Watcher{Source: n.credentials, Clock: n.cfg.Clock, LeadTime: n.cfg.Alerts.CertificateExpiry, Alert: n.alert}
	return err
}

// register registers the metrics with the application's Registerer. Calls of the Registerer, here and in Close, run in their own
// goroutine, so that a panic in it does not leave the data directory locked.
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

// claimPause is the delay between two attempts to lock a data directory that is in use.
const claimPause = 20 * time.Millisecond

// claim locks the node's data directory. While another process holds the lock, such as a predecessor that is about to exit, claim
// retries until the deadline of ctx. Without a deadline it fails at once.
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

// openStandalone opens the store and the shards of a standalone node.
func (n *Node) openStandalone(dir *storage.Directory, engine storage.Config) (err error) {
	if n.store, err = dir.Open(engine); err != nil {
		return err
	}
	if n.rules, err = openPolicy(dir, n.cfg.Clock); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.loadOwnEviction(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if err := n.openInstruments(); err != nil {
		return errors.Join(err, n.store.Close())
	}
	if n.host, err = replication.OpenSolo(n.hostConfig()); err != nil {
		return errors.Join(err, n.store.Close())
	}
	return nil
}

// openInstruments creates the node's event log and metrics. The store must be open, because they need the node ID.
func (n *Node) openInstruments() error {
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

// canSaveFiles reports whether nonessential files may be written. On a full disk, the remaining space is kept for essential writes.
func (n *Node) canSaveFiles() bool {
	return n.cfg.Dir != "" && n.store.Err() == nil && n.store.Writable() == nil
}

// hostConfig returns the configuration of the shards, for both standalone and cluster nodes.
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

// leaveTimeout is how long Close lets the node withdraw from its cluster before it fails the writes that are waiting for disk
// space. It is longer than the withdrawal normally takes: waiting for nodes that are about to replace this one, transferring
// leaderships, and finishing transactions.
const leaveTimeout = 12 * time.Second

// Close finishes the writes that were accepted and closes the node. It is
// idempotent; every call returns after the node is closed, with the same error.
func (n *Node) Close() error {
	return n.life.close(func() error {
		defer n.awaitCallbacks()
		if err := n.store.Watchdog().RunUnlessDiskHangs(n.shut); err != nil {
			return n.fail("close", base.Key{}, -1, err)
		}
		return nil
	})
}

func (n *Node) shut() error {
	n.stopWatch()
	n.workers.Wait()
	n.awaitOutside()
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

// awaitOutside waits up to outside.Grace for the goroutines that use external disks and services. A hanging call must not keep the
// node from closing. Its goroutine finds the node closed when the call returns, and exits.
func (n *Node) awaitOutside() {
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

// Err returns why the node has stopped serving, or nil while it serves.
func (n *Node) Err() error { return n.life.Err() }

// Ready waits until every shard responds. Only ctx limits the wait.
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
			// After a start, sessions are rejected until the node has reached the catalog.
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
		return base.WithContextError(ctx, n.fail("ready", base.Key{}, -1, err))
	}
	return nil
}

// readyPause is the delay between two attempts of Ready. It can be short, because a failed attempt has already waited for the
// shard to elect a leader.
const readyPause = 100 * time.Millisecond

// untilServed calls try until it returns something other than ErrUnavailable, ctx ends, or done is closed.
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

// begin is the first step of every operation. It returns an error if the node cannot serve the call at all.
func (n *Node) begin(ctx context.Context) error {
	if n.life.ended.Load() {
		return n.life.refusal()
	}
	return n.auditable(ctx)
}

// auditable returns an error if ctx has ended or the call could not be audited as required. It replaces begin for changes that even a
// fenced node can make.
func (n *Node) auditable(ctx context.Context) error {
	if n.audit != nil && n.cfg.Audit.Strict { // a strict audit log rejects calls that it could not record
		if err := n.audit.Err(); err != nil {
			return err
		}
	}
	if n.member != nil {
		if err := n.member.cluster.CheckAudit(); err != nil {
			return err
		}
	}
	return checkContext(ctx)
}

// checkContext returns an error if ctx is nil or has ended.
func checkContext(ctx context.Context) error {
	if ctx == nil {
		return fmt.Errorf("%w: the context is nil; pass context.Background() instead", base.ErrInvalid)
	}
	if ctx.Err() != nil {
		return base.ContextEndedError(ctx)
	}
	return nil
}
