package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base/outside"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/history"
	"github.com/distributedcache/cache/internal/programs/server/apitls"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/programs/server/mount"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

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
	if err := cfg.adoptStoredState(ctx); err != nil {
		return err
	}
	for _, warning := range cfg.resourceWarnings() {
		book.Logger().Warn(warning)
	}
	// The ports come before the directory: a taken port is found out without
	// having touched any data.
	p, err := listen(ctx, cfg)
	if err != nil {
		return err
	}
	defer p.close()
	served := false
	startedOnce := sync.OnceFunc(func() {
		served = true
		started(p)
	})
	for {
		err := serveAs(ctx, cfg, book, p, startedOnce)
		p.keep(false)
		if err != nil && !served && ctx.Err() == nil {
			cfg.logObstacles(ctx, book.Logger())
		}
		if errors.Is(err, errStranded) {
			book.Logger().Warn("joining the cluster again", "reason", errStranded)
			continue
		}
		if !errors.Is(err, errInvited) {
			return err
		}
		book.Logger().Info("another server asked to join; reopening as the first node of a cluster")
		cfg.cluster.insecure, cfg.restore, cfg.restoreRoles = true, "", false
	}
}

// adoptStoredState completes the settings with what the data directory and the certificate say.
func (c *config) adoptStoredState(ctx context.Context) error {
	if err := c.checkDataDir(); err != nil {
		return err
	}
	c.certifiedName = c.findCertifiedName(ctx)
	if _, err := os.Stat(filepath.Join(c.dataDir, seeds.File)); err == nil && !c.clustered() {
		c.cluster.insecure = c.loopback() // it was in one when it was stopped
	}
	return nil
}

// indispensable returns the paths without which the server cannot start. Those that are not set are empty.
func (c *config) indispensable() []string {
	peers := c.cluster.tls
	return append(flagvalue.List(c.keyFile), c.cacheDir(), c.formerDataDir, c.restorePath(), peers.cert, peers.key, peers.ca, c.apiCert, c.apiKey, c.audit.KeySecret, c.identitiesFile)
}

// serveAs serves until something has to change.
func serveAs(ctx context.Context, cfg config, book *logbook.Logs, p ports, started func()) (err error) {
	log := book.Logger()
	backups, err := cfg.openBackups(log)
	if err != nil {
		return err
	}
	s := &server{
		config: cfg, backups: backups, instruments: instruments.New(), log: log, book: book, history: history.New(cfg.retention),
		runID: rand.Text(), heavy: make(chan struct{}, maxHeavyRequests), waits: make(chan struct{}, (cfg.maxConnections+1)/2),
		invited: make(chan struct{}, 1), memory: memory.NewBudget(cmp.Or(cfg.requestMemoryMB<<20, memory.DefaultBytes)),
	}
	s.instruments.ObserveBudget(s.memory)
	s.clients.setDataFiles(cfg.storedBudget().dataFiles)
	if err := s.prepare(ctx, p.rest.Addr()); err != nil {
		return err
	}
	defer archiveurl.Close(s.archiveStore)
	defer archiveurl.Close(s.standbyStore)
	if err := s.openIdentities(); err != nil {
		return err
	}
	defer s.identities.Close()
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
		defer context.AfterFunc(ctx, s.alerting.Leave)()
	}
	open := func(ctx context.Context) (err error) {
		if store, err = s.open(ctx, cfg); err != nil {
			return err
		}
		if s.token != nil {
			looking.Go(func() { s.token.Run(keeping) })
		}
		looking.Go(func() { applyDefaultZones(keeping, store.Admin(), flagvalue.List(cfg.cluster.leaderZones), log) })
		looking.Go(func() { s.sample(keeping) })
		looking.Go(func() { s.watchSeeds(keeping) })
		if err := s.startRedis(store); err != nil {
			return err
		}
		s.opened.Store(true) // last, so that /readyz also covers the Redis port
		return nil
	}
	err = s.run(ctx, p, cfg.maxConnections, open, func() {
		logAddresses(log, cfg, p, s.clusterAddr)
		s.logHowToAdmit()
		started()
	})
	stopKeeping()
	looking.Wait()
	if store != nil {
		err = errors.Join(err, store.Close())
	}
	return err
}

// prepare sets up what the settings describe, for a server whose API listens at addr. After it succeeds, the caller
// must close archiveStore and standbyStore.
func (s *server) prepare(ctx context.Context, addr net.Addr) (err error) {
	if s.proxies, err = parseProxies(s.trustedProxies); err != nil {
		return err
	}
	if s.alerting, err = s.alertSender(cmp.Or(s.nodeID, addr.String()), s.log); err != nil {
		return err
	}
	if s.apiCert != "" {
		hosts := []string{s.nodeID, s.advertise, s.certifiedName}
		files := apitls.Options{CertFile: s.apiCert, KeyFile: s.apiKey, Hosts: hosts, LeadTime: s.alerts.CertificateExpiry}
		if s.certificate, err = apitls.OpenWith(files, s.log); err != nil {
			return err
		}
		s.tls = s.certificate.TLS()
		s.tlsPolicy.apply(s.tls)
	}
	if s.clustered() {
		if s.clusterAddr, err = s.clusterAddress(ctx, addr); err != nil {
			return err
		}
	}
	if s.standbyStore, err = s.openStandbySource(); err != nil {
		return err
	}
	s.archiveStore, err = s.archive.open()
	return err
}

// sample takes samples, and in between keeps the clients to their descriptors, until ctx ends.
func (s *server) sample(ctx context.Context) {
	samples := time.NewTicker(history.Every)
	defer samples.Stop()
	descriptors := time.NewTicker(crowdedInterval)
	defer descriptors.Stop()
	dataFiles := outside.NewLatest(s.clients.knownDataFiles(), s.countDataFiles)
	s.takeSample(ctx)
	for {
		select {
		case <-samples.C:
			s.takeSample(ctx)
			s.recountDataFiles(dataFiles)
		case <-descriptors.C:
			s.reclaimDescriptors(ctx, dataFiles)
		case <-ctx.Done():
			return
		}
	}
}

// takeSample updates the server's alerts, and adds to the history and to metrics.log.
func (s *server) takeSample(ctx context.Context) {
	s.updateAlerts()
	stats, err := s.admin.Stats(ctx)
	alerts, alertsErr := s.admin.Alerts(ctx)
	if err == nil && alertsErr == nil {
		s.book.Metrics(s.history.Add(time.Now(), &stats, len(alerts)).Line())
	}
	_ = s.sampleCluster(ctx, s.admin) // fails only while the node is closing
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
		rest = tls.NewListener(explainPlainHTTP(rest, s.tlsAdvice(s.auth)), s.clientTLS())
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
		serveOn(scrape, s.metricsListener(p.metrics, scrape))
	}

	if err = open(serving); err == nil {
		started()
		select {
		case <-s.done:
			err = fmt.Errorf("the node can no longer serve requests: %w", s.cause())
		case <-s.invited:
			err = errInvited
			p.keep(true)
		case <-s.gateway.whenStranded():
			err = errStranded
			p.keep(true)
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

// errInvited ends a server without a cluster that another one wants to join.
var errInvited = errors.New("another server wants to join")
