package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/storage"
)

const (
	// pollInterval is how often a node checks whether it is the archiving node, and whether a base is due.
	pollInterval = 250 * time.Millisecond
	// maxRetryDelay bounds the delay between attempts to continue the log.
	maxRetryDelay = 5 * time.Second
	// drainTimeout bounds the last upload when the node closes. It is below outside.Grace.
	drainTimeout = 3 * time.Second
	// alertLag is the lag, in addition to twice Options.Interval, that raises the alert. It is half of the shortest retention of
	// the watch history.
	alertLag = 30 * time.Second
	// watchConfirmTime is how long an idle watch may take to confirm that nothing has changed.
	watchConfirmTime = 15 * time.Second
	// damageReportTime is how long the status still reports lost objects after a new base has made the archive restorable again.
	damageReportTime = time.Hour
)

// Options configures an Archiver. All fields must be set.
type Options struct {
	Store                          base.ObjectStore
	Interval, BaseEvery, Retention time.Duration
}

// Source is the cache that is archived.
type Source interface {
	// Leads reports whether this node is the archiving node. Two nodes may both believe so for a moment.
	Leads() bool
	// Now returns the version that a commit would have now.
	Now() base.Version
	// Lineage returns the ID of the cache's current lineage. A restore, a recovery or a promotion changes it.
	Lineage() (uint32, error)
	// Fork returns the version after which the lineage begins if a promotion has started it, and otherwise 0.
	Fork() base.Version
	// Watch yields the changes in a range after a cursor, or from now on if that is empty.
	Watch(ctx context.Context, r base.Range, cursor string) iter.Seq2[base.Event, error]
	// Tick commits an empty command, so that the newest version is the current time.
	Tick(ctx context.Context) error
	// Snapshot returns the source of a backup, and a version that none of its changes exceeds. The caller must call done.
	Snapshot(ctx context.Context) (_ storage.Source, newest base.Version, done func(), _ error)
	// MasterKeys returns the master keys of the nodes. complete is false if the key of any member is missing.
	MasterKeys(ctx context.Context) (_ storage.BackupKeys, complete bool)
	// Identity describes the data directory.
	Identity() storage.Identity
	// Finalized reports whether the upgrade from version 0.2.0 has been finalized, so that 0.2.0 need not be able to read the archive.
	Finalized() bool
	// AllowPlaintext returns ErrInvalid if another node encrypts its data, and ErrUnavailable if too few nodes respond.
	AllowPlaintext(ctx context.Context) error
	// Nodes returns the IDs of all members, in order.
	Nodes() []string
	// Origin describes where the cache's data came from, such as a restore, for the summary of the lineage.
	Origin(ctx context.Context) string
	// Requests returns how long request IDs are kept.
	Requests() base.RequestLimits
	// CountKeys returns the number of keys.
	CountKeys(ctx context.Context) (int64, error)
}

// The tasks of an archiver, which fail independently.
const (
	taskLog     = "upload changes"
	taskBase    = "upload a base backup"
	taskKeys    = "upload a keyring"
	taskPrune   = "delete old objects"
	taskCheck   = "check the archive"
	taskSummary = "upload a summary"
	taskPolicy  = "upload the roles and tokens"
)

// Archiver uploads the changes and base backups of a cache while its node is the archiving node.
type Archiver struct {
	opts    Options
	source  Source
	logger  *slog.Logger
	objects objects
	encoder *encoder
	ring    *keyring
	pair    *Pair

	uploaded, errors, gaps atomic.Int64
	feed                   atomic.Bool           // the log archives base.Feed, and objects have format 2 or later
	logErrors              atomic.Int64          // counts the failures of taskLog
	noPlaintext            atomic.Pointer[error] // why unencrypted data must not be uploaded; nil if that is allowed

	mu         sync.Mutex       // protects the fields below
	session    *session         // nil unless this is the archiving node
	failing    map[string]error // the latest result of each task; nil after a success
	position   Position
	progressed time.Time // when the archiver last made progress; see noteProgress
}

// New returns an Archiver. pair.Own must be opts.Store.
func New(opts Options, source Source, pair *Pair, logger *slog.Logger) *Archiver {
	return &Archiver{
		opts: opts, source: source, logger: logger, objects: objects{opts.Store},
		encoder: newEncoder(), ring: newKeyring(opts.Store, pair.Keys), pair: pair, failing: map[string]error{},
	}
}

// Run archives whenever this node is the archiving node. When ctx ends, it uploads the last changes and returns.
func (a *Archiver) Run(ctx context.Context) {
	for probed, due := false, time.Now(); ctx.Err() == nil; backoff.Sleep(ctx, pollInterval) {
		if a.source.Leads() {
			a.lead(ctx)
			probed = false
		} else if !probed && !time.Now().Before(due) { // probe the store, to notice wrong credentials before a failover
			bounded, cancel := context.WithTimeout(ctx, maxRetryDelay)
			probed, due = a.report(ctx, taskLog, Probe(bounded, a.opts.Store)), time.Now().Add(time.Minute)
			cancel()
		}
	}
}

// lead runs one session, until ctx ends or another node takes over.
func (a *Archiver) lead(ctx context.Context) {
	s := &session{Archiver: a, writerID: newWriterID(), checkNow: make(chan chan struct{}), progress: progress{synced: time.Now()}}
	s.skipPause = make(chan struct{}, 1)
	s.reconciling = semaphore.NewWeighted(1)
	s.held.Store(&pruneHolds{})
	a.setSession(s)
	defer a.setSession(nil)
	term, cancel := context.WithCancel(ctx)
	var tasks sync.WaitGroup
	defer tasks.Wait()
	defer cancel()
	tasks.Go(func() {
		for backoff.Sleep(term, pollInterval) && a.source.Leads() && !s.outdated() {
		}
		cancel()
	})
	tasks.Go(func() { s.inheritLag(term) })
	if !a.retry(term, s.open) {
		return
	}
	a.logger.Info("this node is now archiving", "lineage", s.prefix)
	tasks.Go(func() { s.keepBases(term) })
	tasks.Go(func() { s.keepKeys(term) })
	tasks.Go(func() { s.guardPlaintext(term) })
	tasks.Go(func() { s.keepChecking(term) })
	if s.objects.canSeek() || s.state().at == 0 { // without seeking this lists the whole store, so only for a new log
		tasks.Go(func() { s.warnOfNeighbors(term) })
	}
	for a.retry(term, s.advance) {
		backoff.SleepOrWake(term, a.opts.Interval-time.Since(s.roundBegan), s.skipPause)
	}
	if ctx.Err() != nil && s.state().since != 0 {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), drainTimeout)
		defer cancel()
		if _, err := s.round(last, false); err != nil {
			a.logger.Warn("the last changes were not archived; the next archiving node will upload them", "error", err)
		}
	}
}

func (a *Archiver) setSession(s *session) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.session = s
	a.progressed = time.Now()
	clear(a.failing)
}

// current returns the running session, or nil if this is not the archiving node.
func (a *Archiver) current() *session {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.session
}

func (a *Archiver) failure(task string) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.failing[task]
}

// retry calls a step of the log until it succeeds. It returns false if ctx ends first.
func (a *Archiver) retry(ctx context.Context, step func(context.Context) error) bool {
	for failures := 0; ctx.Err() == nil; failures++ {
		if a.report(ctx, taskLog, step(ctx)) {
			return true
		}
		backoff.Sleep(ctx, backoff.Delay(100*time.Millisecond, maxRetryDelay, failures))
	}
	return false
}

// report records the result of a task, and reports whether it succeeded. Only the first of consecutive errors is logged.
func (a *Archiver) report(ctx context.Context, task string, err error) bool {
	if ctx.Err() != nil {
		return err == nil
	}
	a.mu.Lock()
	failed := a.failing[task] != nil
	a.failing[task] = err
	if task == taskLog && err != nil { // an outage is reported by the log alone; see checker.run
		a.logErrors.Add(1)
		delete(a.failing, taskCheck)
	}
	a.mu.Unlock()
	switch {
	case err != nil:
		if a.errors.Add(1); !failed {
			a.logger.Error("the archiver cannot "+task+"; will retry", "error", err)
		}
	case failed:
		a.logger.Info("the archiver can " + task + " again")
	}
	return err == nil
}

// put encodes and uploads an object.
func (a *Archiver) put(ctx context.Context, name string, h header, plain []byte) error {
	data, err := a.encode(name, h, plain)
	if err != nil {
		return err
	}
	return a.putEncoded(ctx, name, data)
}

func (a *Archiver) encode(name string, h header, plain []byte) ([]byte, error) {
	if a.feed.Load() { // the data directory records a cluster format before any node uses it, so this is never too low
		h.clusterFormat = max(a.source.Identity().ClusterFormat(), base.Format030)
	}
	var key []byte
	h.key, key = a.ring.currentKey()
	if refusal := a.noPlaintext.Load(); key == nil && refusal != nil {
		return nil, *refusal
	}
	return encodeObject(a.encoder, name, h, key, plain)
}

// putUnencrypted uploads an object that has none of the cache's data.
func (a *Archiver) putUnencrypted(ctx context.Context, name string, plain []byte) error {
	data, err := encodeObject(a.encoder, name, header{}, nil, plain)
	if err != nil {
		return err
	}
	return a.objects.put(ctx, name, data)
}

func (a *Archiver) putEncoded(ctx context.Context, name string, data []byte) error {
	err := a.objects.put(ctx, name, data)
	if err == nil {
		a.uploaded.Add(int64(len(data)))
		a.noteProgress()
	}
	return err
}

// Rekey starts a new data key, and makes the whole lineage readable with the current master keys. Any node may call it.
func (a *Archiver) Rekey(ctx context.Context) error {
	masters, _ := a.source.MasterKeys(ctx)
	return a.writeKeyring(ctx, masters, true)
}

// shareKeys is like Rekey, but keeps the current data key while the master key of a member is unavailable. That master key may be
// the only one that the operator has saved, and a new data key could not be wrapped for it.
func (a *Archiver) shareKeys(ctx context.Context) error {
	masters, complete := a.source.MasterKeys(ctx)
	return a.writeKeyring(ctx, masters, complete)
}

func (a *Archiver) writeKeyring(ctx context.Context, masters storage.BackupKeys, newKey bool) error {
	lineage, err := a.source.Lineage()
	if err != nil {
		return err
	}
	return a.ring.rotate(ctx, a.encoder, lineageName(lineage), a.source.Now(), masters, newKey)
}

// Counts returns the bytes uploaded, the failed attempts and the gaps since the node started.
func (a *Archiver) Counts() (uploaded, errors, gaps int64) {
	return a.uploaded.Load(), a.errors.Load(), a.gaps.Load()
}

// Status returns the state of the archive as this node knows it. status.Node is empty unless this is the archiving node. alert is
// the text of the alert to raise, or empty.
func (a *Archiver) Status() (status base.ArchiveStatus, alert string) {
	a.mu.Lock()
	s, baseErr, pruneErr := a.session, a.failing[taskBase], a.failing[taskPrune]
	err := cmp.Or(a.failing[taskLog], baseErr, a.failing[taskKeys], a.failing[taskCheck], a.failing[taskPolicy])
	checkErr, progressed := a.failing[taskCheck], a.progressed
	a.mu.Unlock()
	status.Enabled = true
	if err != nil {
		status.LastError = err.Error()
	}
	if pruneErr != nil {
		status.PruneError = pruneErr.Error()
	}
	if refusal := a.noPlaintext.Load(); s != nil && refusal != nil {
		alert = "nothing is archived: " + (*refusal).Error()
	}
	if errors.Is(err, fs.ErrPermission) {
		alert = "the archive rejects this node's requests: " + status.LastError
	}
	if s == nil {
		return status, alert
	}
	p := s.state()
	status.Node, status.Lineage, status.LastGap = a.source.Identity().NodeID, p.lineage, p.gap
	status.Version, status.Time = p.at, p.at.Time()
	status.Conflict = p.inConflict()
	status.Unretried = s.held.Load().unretried
	if !p.hasBase() || time.Since(p.damagedAt) < damageReportTime {
		status.Damage = p.damage
	}
	if lag := time.Since(p.synced); !p.idle || lag > watchConfirmTime {
		status.Lag = max(lag, 0)
	}
	if p.hasBase() {
		status.LastBase = p.base.Newest.Time()
	} else if baseErr != nil && p.since != 0 { // the log is useless without a base
		status.Lag = max(status.Lag, a.source.Now().Time().Sub(p.since.Time()))
	}
	switch {
	case status.Lag > alertLag+2*a.opts.Interval:
		alert = fmt.Sprintf("the archive is %v behind, so newer commits cannot be restored from it: %s",
			status.Lag.Round(time.Second), cmp.Or(status.LastError, "uploads are slow or blocked"))
	case checkErr != nil && time.Since(progressed) > checkInterval:
		alert = "the archive cannot be checked, so it may not be restorable: " + checkErr.Error()
	case baseErr != nil && p.hasBase() && a.source.Now().Time().Sub(status.LastBase) > a.opts.BaseEvery+a.opts.BaseEvery/12:
		alert = fmt.Sprintf("the newest base backup in the archive is from %s: %v", status.LastBase.Format(time.RFC3339), baseErr)
	}
	return status, alert
}
