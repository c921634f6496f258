package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
	"github.com/distributedcache/cache/examples/internal/archiveurl"
	"github.com/distributedcache/cache/examples/server/admintoken"
	"github.com/distributedcache/cache/examples/server/apitls"
	"github.com/distributedcache/cache/examples/server/backuproot"
	"github.com/distributedcache/cache/examples/server/history"
	"github.com/distributedcache/cache/examples/server/instruments"
	"github.com/distributedcache/cache/examples/server/limit"
	"github.com/distributedcache/cache/examples/server/logbook"
	"github.com/distributedcache/cache/examples/server/mount"
	"github.com/distributedcache/cache/examples/server/proxies"
	"github.com/distributedcache/cache/examples/server/seeds"
)

// Timeouts of the HTTP servers. They keep a slow or silent peer from holding
// one of the connections for ever. The largest value passes in time at 50 KiB/s,
// in base64 too; batches have less time, see batch. Long work (compaction,
// backup) lifts the write timeout for itself.
const (
	readHeaderTimeout = 5 * time.Second
	readTimeout       = 30 * time.Second // for a whole request to arrive
	sendTimeout       = 30 * time.Second // for its answer to leave, see newHTTPServer
	idleTimeout       = 2 * time.Minute
	// maxHeaderBytes has room for the longest pair of percent-encoded range
	// bounds and a cursor.
	maxHeaderBytes = 64 << 10
	// drainTimeout bounds how long a stop waits for requests under way.
	drainTimeout = 10 * time.Second
	// metricsConnections is plenty for scrapers.
	metricsConnections = 32
)

// ports are what the server listens on; metrics is nil without monitoring.
type ports struct{ rest, metrics net.Listener }

// listen opens both ports. If the default metrics port is taken, another one is used.
func listen(ctx context.Context, cfg config) (ports, error) {
	rest, err := listenAt(ctx, cfg.listenAddress, cfg.port, true)
	if err != nil {
		return ports{}, fmt.Errorf("listen for the API: %w", err)
	}
	if !cfg.monitoring {
		return ports{rest: rest}, nil
	}
	metrics, err := listenAt(ctx, cmp.Or(cfg.metricsAddress, cfg.listenAddress), cfg.metricsPort, cfg.given.metricsPort)
	if err != nil {
		return ports{}, errors.Join(fmt.Errorf("listen for metrics: %w", err), rest.Close())
	}
	return ports{rest, metrics}, nil
}

// takenOnWindows is WSAEADDRINUSE.
const takenOnWindows syscall.Errno = 10048

// listenAt listens on a port or, if that is taken and was not given, on any that is free.
func listenAt(ctx context.Context, host string, at port, given bool) (net.Listener, error) {
	l, err := listenTCP(ctx, host, at)
	if !given && (errors.Is(err, syscall.EADDRINUSE) || errors.Is(err, takenOnWindows)) {
		return listenTCP(ctx, host, 0)
	}
	return l, err
}

// listenTCP listens on a port of a host. 0.0.0.0 and :: stand for all addresses of IPv4 and IPv6: on a Linux machine without
// 127.0.0.1, net.Listen would take IPv4 alone for both.
func listenTCP(ctx context.Context, host string, at port) (net.Listener, error) {
	if runtime.GOOS == "linux" && net.ParseIP(host).IsUnspecified() {
		if l, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv6unspecified, Port: int(at)}); err == nil {
			return l, nil
		}
	}
	return new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, at.String()))
}

// close closes what an http.Server may have closed already.
func (p ports) close() {
	_ = p.rest.Close()
	if p.metrics != nil {
		_ = p.metrics.Close()
	}
}

// serve opens the cache and serves it until ctx ends or the cache can no
// longer serve, which is an error. It calls started once both ports answer. A server by itself that
// another one wants to join opens its directory again, as the first of a cluster.
func serve(ctx context.Context, cfg config, book *logbook.Logs, started func(ports)) error {
	if !mount.Await(ctx, book.Logger(), cfg.indispensable()...) {
		if cfg.restore != "" {
			return fmt.Errorf("%s was %w: the server was stopped first", cfg.restore, errNotRestored)
		}
		return nil
	}
	if _, err := os.Stat(filepath.Join(cfg.dataDir, seeds.File)); err == nil && !cfg.clustered() {
		cfg.cluster.insecure = cfg.loopback() // it was in one when it was stopped
	}
	var once sync.Once
	for {
		var at ports
		err := serveAs(ctx, cfg, book, func(p ports) {
			at = p
			once.Do(func() { started(p) })
		})
		if !errors.Is(err, errInvited) {
			return err
		}
		book.Logger().Info("another server asked to join; reopening as the first node of a cluster")
		cfg.cluster.insecure, cfg.restore, cfg.restoreRoles = true, "", false
		cfg.port = port(at.rest.Addr().(*net.TCPAddr).Port)
		if at.metrics != nil {
			cfg.metricsPort = port(at.metrics.Addr().(*net.TCPAddr).Port)
		}
	}
}

// indispensable returns the paths without which the server cannot start. Those that are not set are empty.
func (c *config) indispensable() []string {
	peers := c.cluster.tls
	return append(flagvalue.List(c.keyFile), c.dataDir, c.restorePath(), peers.cert, peers.key, peers.ca, c.apiCert, c.apiKey, c.audit.KeySecret)
}

// serveAs serves until something has to change.
func serveAs(ctx context.Context, cfg config, book *logbook.Logs, started func(ports)) (err error) {
	log := book.Logger()
	backups, err := cfg.openBackups(log)
	if err != nil {
		return err
	}

	// The ports come before the directory: a taken port is found out without
	// having touched any data.
	p, err := listen(ctx, cfg)
	if err != nil {
		return err
	}
	defer p.close()

	s := &server{
		config: cfg, backups: backups, instruments: instruments.New(), log: log, book: book, history: history.New(cfg.retention),
		runID: rand.Text(), heavy: make(chan struct{}, maxHeavyRequests), waits: make(chan struct{}, (cfg.maxConnections+1)/2),
		invited: make(chan struct{}, 1),
	}
	if err := s.prepare(ctx, p.rest.Addr()); err != nil {
		return err
	}
	defer archiveurl.Close(s.archiveStore)
	defer s.redisPorts.stop()
	if err := s.listenRedis(ctx); err != nil {
		return err
	}
	var store *cache.Cache
	keeping, stopKeeping := context.WithCancel(ctx)
	var keeper, looking sync.WaitGroup
	sending, stopSending := context.WithCancel(context.WithoutCancel(ctx)) // also what the end raises
	defer keeper.Wait()
	defer stopSending()
	if s.alerting != nil {
		keeper.Go(func() { s.alerting.Run(sending) })
	}
	open := func(ctx context.Context) (err error) {
		if store, err = s.open(ctx, cfg); err != nil {
			return err
		}
		if s.token != nil {
			looking.Go(func() { s.token.Run(keeping) })
		}
		looking.Go(func() { s.sample(keeping) })
		return s.startRedis(store)
	}
	err = s.run(ctx, p, cfg.maxConnections, open, func() {
		logAddresses(log, cfg, p, s.clusterAddr)
		started(p)
	})
	stopKeeping()
	looking.Wait()
	if store != nil {
		err = errors.Join(err, store.Close())
	}
	return err
}

// prepare sets up what the settings describe, for a server whose API listens at addr. After it succeeds, the caller
// must close archiveStore.
func (s *server) prepare(ctx context.Context, addr net.Addr) (err error) {
	if s.proxies, err = proxies.Parse(s.trustedProxies); err != nil {
		return err
	}
	if s.alerting, err = s.alertSender(cmp.Or(s.nodeID, addr.String()), s.log); err != nil {
		return err
	}
	if s.apiCert != "" {
		if s.tls, err = apitls.New(s.apiCert, s.apiKey, s.log); err != nil {
			return err
		}
	}
	if s.clustered() {
		if s.clusterAddr, err = s.clusterAddress(ctx, addr); err != nil {
			return err
		}
	}
	s.archiveStore, err = s.archive.open()
	return err
}

// sample adds to the history, and to metrics.log, until ctx ends.
func (s *server) sample(ctx context.Context) {
	ticker := time.NewTicker(history.Every)
	defer ticker.Stop()
	for {
		stats, err := s.admin.Stats(ctx)
		alerts, alertsErr := s.admin.Alerts(ctx)
		if err == nil && alertsErr == nil {
			s.book.Metrics(s.history.Add(time.Now(), &stats, len(alerts)).Line())
		}
		_ = s.sampleCluster(ctx, s.admin) // fails only while the node is closing
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// errNotRestored is an error also of a server that was told to stop: its next start, without --restore, would serve nothing.
var errNotRestored = errors.New("not restored")

// open opens the cache, which, in a cluster, may have to wait for others.
func (s *server) open(ctx context.Context, cfg config) (*cache.Cache, error) {
	if err := cfg.createKey(s.log); err != nil {
		return nil, err
	}
	opts, err := cacheOptions(cfg, s.instruments, s.log), error(nil)
	if opts.Security.Audit, err = cfg.audit.Options(s.log); err != nil {
		return nil, err
	}
	if s.alerting != nil {
		opts.Observe.OnAlert = s.alerting.Alert
	}
	if cfg.restore != "" {
		if err := s.restoreData(ctx, cfg, opts); err != nil {
			advice := ""
			if _, noData := os.Stat(filepath.Join(cfg.dataDir, "IDENTITY")); noData == nil {
				advice = "; to use the existing data, omit --restore"
			}
			return nil, fmt.Errorf("%s was %w into %s: %w%s", cfg.restore, errNotRestored, cfg.dataDir, err, advice)
		}
	}
	opts.Archive = cfg.archive.options(s.archiveStore)
	var find *seeds.Finder
	if s.clusterAddr != "" {
		find = seeds.New(flagvalue.List(cfg.cluster.seeds), cfg.cluster.expect > 0, cfg.dataDir, cfg.seedAsker(), s.log)
		peers, err := find.Find(ctx, s.runID)
		if err != nil {
			return nil, err
		}
		cfg.setCluster(&opts, s.clusterAddr, peers)
	}
	store, err := cache.OpenContext(ctx, opts)
	if err != nil {
		return nil, fmt.Errorf("open %s: %w", cfg.dataDir, err)
	}
	if find != nil {
		find.Save()
	}
	if cfg.auth {
		file := cmp.Or(cfg.adminTokenFile, filepath.Join(cfg.dataDir, "admin.token"))
		s.token = admintoken.New(store, file, s.log)
		s.token.First(ctx)
	}
	if s.clusterAddr != "" {
		stats, err := store.Admin().Stats(ctx)
		if err != nil {
			return nil, errors.Join(err, store.Close())
		}
		s.places = &places{node: stats.Node, shards: stats.Shards, nodes: store.Nodes}
	}
	s.store, s.admin, s.as, s.observe, s.done, s.cause = store, store.Admin(), store.AsFrom, store.AsObserver, store.Done(), store.Err
	s.opened.Store(true)
	return store, nil
}

// run opens the cache and serves p until ctx ends, which is no error, or the
// cache is fenced. Both HTTP servers have stopped when it returns.
func (s *server) run(ctx context.Context, p ports, maxConnections int, open func(ctx context.Context) error, started func()) (err error) {
	handler := s.handler()
	api := newHTTPServer(handler, s.requestTimeout, s.log)
	var stopping func()
	s.stopping, stopping = context.WithCancel(context.Background())
	api.RegisterOnShutdown(stopping)
	scrape := newHTTPServer(s.monitoring(handler, p.rest.Addr().(*net.TCPAddr).Port), s.requestTimeout, s.log)
	rest := s.limited(p.rest, maxConnections, api)
	if s.tls != nil {
		rest = tls.NewListener(rest, s.tls)
	}
	serving, end := context.WithCancelCause(ctx)
	defer end(nil)
	var servers sync.WaitGroup
	serveOn := func(h *http.Server, l net.Listener) {
		servers.Go(func() {
			if err := h.Serve(l); !errors.Is(err, http.ErrServerClosed) {
				end(err)
			}
		})
	}
	serveOn(api, rest)
	if p.metrics != nil {
		serveOn(scrape, limit.Listener(p.metrics, metricsConnections, func(bool) {}))
	}

	if err = open(serving); err == nil {
		started()
		select {
		case <-s.done:
			err = fmt.Errorf("the node can no longer serve requests: %w", s.cause())
		case <-s.invited:
			err = errInvited
		case <-serving.Done():
		}
	}
	if !errors.Is(err, errNotRestored) {
		if err = cmp.Or(context.Cause(serving), err); ctx.Err() != nil {
			err = nil // told to stop, perhaps before it had started
		}
	}
	s.draining.Store(true)
	s.redisPorts.resign()
	if ctx.Err() != nil {
		s.log.Info("stopping", "delay", s.drainDelay, "drain", drainTimeout)
		if s.opened.Load() { // load balancers have to see the 503 of /readyz before the port closes
			select {
			case <-time.After(s.drainDelay):
			case <-s.done: // the cache cannot serve any more
			}
		}
	}
	servers.Go(s.redisPorts.stop)
	err = errors.Join(err, drain(api, scrape))
	servers.Wait()
	return err
}

// openBackups opens the backup root. Without one no backups can be made, unless they were asked for.
func (c *config) openBackups(log *slog.Logger) (*backuproot.Root, error) {
	b, err := backuproot.Open(c.backupRoot)
	if errors.Is(err, mount.ErrHangs) { // all servers may share it, and none needs it to serve
		log.Warn("the backup directory is not responding; backups will fail until it does", "error", err)
		return b, nil
	}
	if err != nil && !c.given.backupRoot && c.backupEvery == 0 {
		log.Warn("backups are disabled because the backup directory is unusable; check --backup-root", "error", err)
		return backuproot.Unusable(err), nil
	}
	return b, err
}

// createKey makes the key of a data directory that is about to be encrypted, if there is none
// yet. If that directory is encrypted already, the key was named wrong; so it was if directories that are to be read are
// encrypted, and no other key is named.
func (c *config) createKey(log *slog.Logger, read ...string) error {
	files := flagvalue.List(c.keyFile)
	if len(files) == 0 || c.restore != "" && len(files) == 1 { // the key of the backup
		return nil
	}
	file := files[0]
	if file == "" {
		log.Warn("--key-file starts with a comma, which turns encryption off: new backups are unencrypted, and so is the data after rotate-keys")
		return nil
	}
	known := []string{file, filepath.Join(c.dataDir, "KEYS")}
	for _, dir := range read {
		if len(files) == 1 {
			known = append(known, filepath.Join(dir, "KEYS"))
		}
	}
	for _, path := range known {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return err // nil if it is there
		}
	}
	if err := cache.NewKeyFile(file); err != nil {
		return err
	}
	log.Warn("created a master key; keep a copy elsewhere, because the data cannot be read without it", "key_file", file)
	return nil
}

// rotatedKeys says which master key a rotation leaves needed, and which ones not. Without a new key the old ones still wrap the data keys.
func (c *config) rotatedKeys() workJSON {
	files := flagvalue.List(c.keyFile)
	if len(files) == 0 || files[0] == "" {
		return workJSON{}
	}
	current := files[0]
	old := slices.DeleteFunc(files[1:], func(file string) bool { return file == "" || filepath.Clean(file) == filepath.Clean(current) })
	return workJSON{KeyFile: current, OldKeyFiles: old}
}

// cacheOptions returns the options of the cache that cfg asks for.
func cacheOptions(cfg config, in *instruments.Instruments, log *slog.Logger) cache.Options {
	var security cache.SecurityOptions
	if cfg.keyFile != "" {
		files := flagvalue.List(cfg.keyFile)
		security.Encryption.Keys = cache.KeyFile(files[0], files[1:]...)
	}
	return cache.Options{
		Backup:   cache.BackupOptions{Dir: cfg.backupRoot, Every: cfg.backupEvery, Keep: cfg.backupKeep, Roles: cfg.backupRoles},
		Security: security,
		Dir:      cfg.dataDir,
		NodeID:   cfg.nodeID,
		Shards:   cfg.shards,
		Eviction: cfg.evictionRules(),
		Labels:   cfg.redis.labels(),
		Limits: cache.LimitOptions{
			MaxValueBytes: cfg.valueBytes(), MaxBatchOps: cfg.batchOps(), MaxBatchBytes: cfg.batchBytes(),
		},
		Storage: cache.StorageOptions{
			MemTableBytes: int64(cfg.memtableMB) << 20, BlockCacheBytes: int64(cfg.blockCacheMB) << 20,
			ReadCacheBytes: cmp.Or(int64(cfg.readCacheMB)<<20, -1), // below 0 is none
			Compression:    cfg.compression,
		},
		History: cache.HistoryOptions{Retention: cfg.historyKept, MaxBytes: cmp.Or(int64(cfg.historyMB)<<20, -1)}, // below 0 is none
		Observe: cache.ObserveOptions{Logger: log, Registerer: in.Registry, SlowOp: cfg.slowOp, Alerts: cfg.alerts},

		HoldFormat: cfg.holdFormat,
	}
}

// limited bounds the connections of the API. While others wait, connections that are idle are closed, and the rest after
// their next answer: clients that keep theirs open would shut out all others.
func (s *server) limited(l net.Listener, most int, api *http.Server) net.Listener {
	var taken atomic.Bool
	var order sync.Mutex
	return limit.Listener(l, most, func(full bool) {
		if full {
			s.log.Warn("connection limit reached and clients are waiting; closing idle connections", "max_connections", most)
		}
		taken.Store(full)
		go func() { // it closes connections, which tells the listener
			order.Lock()
			defer order.Unlock()
			api.SetKeepAlivesEnabled(!taken.Load())
		}()
	})
}

// newHTTPServer returns a server whose write timeout, which net/http counts from the
// end of the header, has room for all that may come before the answer: a write that
// was applied must not lose it.
func newHTTPServer(h http.Handler, requestTimeout time.Duration, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           h,
		ReadHeaderTimeout: readHeaderTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      readTimeout + max(requestTimeout, clusterTimeout) + sendTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
}

// logAddresses says where the server can be reached.
func logAddresses(log *slog.Logger, cfg config, p ports, clusterAddr string) {
	metrics := "off"
	if p.metrics != nil {
		metrics = "http://" + p.metrics.Addr().String() + "/metrics"
		if at := p.metrics.Addr().(*net.TCPAddr).Port; cfg.metricsPort != 0 && at != int(cfg.metricsPort) {
			log.Warn("the default metrics port is in use, so a free one was picked; set --metrics-port", "taken", int(cfg.metricsPort), "used", at)
		}
	}
	dir, _ := filepath.Abs(cfg.dataDir) // "" without a working directory
	log.Info("serving", "api", cfg.scheme()+"://"+p.rest.Addr().String(), "metrics", metrics,
		"data_dir", dir, "backup_root", cfg.backupRoot, "pid", os.Getpid())
	if clusterAddr != "" {
		log.Info("running as a cluster node", "cluster", clusterAddr)
		if cfg.cluster.insecure {
			log.Info("TLS between nodes is disabled (allowed on loopback addresses only)")
		}
		if cfg.shards > 128 {
			log.Warn("a high shard count slows startup and uses more memory; two or three shards per node are enough", "shards", cfg.shards)
		}
	}
	if cfg.requestTimeout < time.Second {
		log.Warn("--request-timeout is very short; under load, writes may time out with an unknown outcome", "request_timeout", cfg.requestTimeout)
	}
	if !cfg.loopback() && !cfg.auth {
		log.Warn("authentication is disabled; any client that reaches this address can read and write all data", "listen_address", cfg.listenAddress)
	}
}

// errInvited ends a server without a cluster that another one wants to join.
var errInvited = errors.New("another server wants to join")

// drain stops the servers: no new connections, requests under way may finish
// within drainTimeout, what is left then is cut off.
func drain(servers ...*http.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), drainTimeout)
	defer cancel()
	var errs []error
	for _, s := range servers {
		err := s.Shutdown(ctx)
		if errors.Is(err, context.DeadlineExceeded) {
			err = s.Close() // a graceful stop is bounded; that is no failure
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
