package raftnode

import (
	"context"
	"fmt"
	"log/slog"
	"runtime/pprof"
	"slices"
	"sync"
	"time"
	"unsafe" // also for go:linkname

	"github.com/lni/dragonboat/v4/logger"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
)

// processLogs is global because dragonboat's loggers are global: it has one logger per package, not per NodeHost, and their
// factory can be set only once.
var processLogs = logRouter{}

// logRouter sends log messages of dragonboat to the node that they are about.
type logRouter struct {
	install sync.Once

	mu     sync.RWMutex // protects routes, a slice that is replaced and never changed
	routes []*logRoute  // one for each open node

	warned messageLimiter
}

// attachLogger sends dragonboat's log messages about one node to l, until Detach is called. A message that cannot be attributed
// to a node goes once to each distinct logger. onPanic, which may be nil, is called on a dragonboat goroutine that is about to
// panic; the process then dies unless onPanic exits the goroutine. If the application has already set its own logger factory for
// dragonboat, that factory stays in place.
func attachLogger(l *slog.Logger, onPanic func(*enginePanic)) *logRoute {
	processLogs.install.Do(func() {
		defer func() { _ = recover() }() // SetLoggerFactory panics if a factory is already set
		logger.SetLoggerFactory(func(pkg string) logger.ILogger { return &packageLogger{pkg: pkg, to: &processLogs} })
	})
	return processLogs.add(l, onPanic)
}

func (r *logRouter) add(l *slog.Logger, onPanic func(*enginePanic)) *logRoute {
	e := &logRoute{router: r, logger: l, onPanic: onPanic}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes = append(slices.Clone(r.routes), e)
	return e
}

// Detach undoes attachLogger.
func (e *logRoute) Detach() {
	r := e.router
	r.mu.Lock()
	defer r.mu.Unlock()
	r.routes = slices.DeleteFunc(slices.Clone(r.routes), func(have *logRoute) bool { return have == e })
}

// receivers returns the routes that get a message from the calling goroutine. owner is the route of the node that the goroutine
// belongs to. If that node is unknown, owner is nil and all routes get the message.
func (r *logRouter) receivers() (to []*logRoute, owner *logRoute) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	for _, e := range r.routes {
		if e.owns() {
			return []*logRoute{e}, e
		}
	}
	return r.routes, nil
}

// log logs a message. It formats it only if a logger has the level enabled.
func (r *logRouter) log(level slog.Level, pkg, format string, args []any) {
	routes, _ := r.receivers()
	message := ""
	for i, s := range routes {
		seen := slices.ContainsFunc(routes[:i], func(other *logRoute) bool { return outside.Origin(other.logger) == outside.Origin(s.logger) })
		if seen || !s.logger.Enabled(context.Background(), level) {
			continue
		}
		if message == "" {
			message = fmt.Sprintf(format, args...)
		}
		s.logger.Log(context.Background(), level, message, "source", "dragonboat", "package", pkg)
	}
}

// levelTrace is the level of dragonboat's debug messages, of which there are some for every raft
// message.
const levelTrace = slog.LevelDebug - 4

// packageLogger is the logger of one package of dragonboat.
type packageLogger struct {
	pkg string
	to  *logRouter
}

// SetLevel implements logger.ILogger. The handlers have their own levels.
func (s *packageLogger) SetLevel(logger.LogLevel) {}

// Debugf implements logger.ILogger.
func (s *packageLogger) Debugf(format string, args ...any) { s.to.log(levelTrace, s.pkg, format, args) }

// Infof implements logger.ILogger. These messages, such as the steps of an election, are only useful for
// debugging.
func (s *packageLogger) Infof(format string, args ...any) {
	s.to.log(slog.LevelDebug, s.pkg, format, args)
}

// Warningf implements logger.ILogger. dragonboat warns about harmless things, such as election messages, the configured tick
// and files that do not exist yet, so its warnings are logged at debug level too.
func (s *packageLogger) Warningf(format string, args ...any) {
	s.to.log(slog.LevelDebug, s.pkg, format, args)
}

// Errorf implements logger.ILogger. dragonboat logs errors that are normal in a cluster, such as an unreachable peer, once for
// every group and attempt; it panics on fatal errors. So only the first message with a given format in each warnInterval is logged
// as a warning, and the others at debug level.
func (s *packageLogger) Errorf(format string, args ...any) {
	level := slog.LevelDebug
	if s.to.warned.first(s.pkg+format, time.Now()) {
		level = slog.LevelWarn
	}
	s.to.log(level, s.pkg, format, args)
}

// Panicf implements logger.ILogger. dragonboat relies on it not to return.
func (s *packageLogger) Panicf(format string, args ...any) {
	s.to.log(slog.LevelError, s.pkg, format, args)
	p := &enginePanic{Package: s.pkg, Message: fmt.Sprintf(format, args...)}
	if _, e := s.to.receivers(); e != nil && e.onPanic != nil {
		e.onPanic(p)
	}
	panic(p)
}

// enginePanic is the value that dragonboat panics with.
type enginePanic struct {
	Package string // the dragonboat package that panicked
	Message string
}

// Error implements error.
func (p *enginePanic) Error() string {
	return fmt.Sprintf("%v: raft engine (%s): %s", base.ErrCorrupt, p.Package, p.Message)
}

// Unwrap makes it an ErrCorrupt: dragonboat panics when an internal check fails.
func (p *enginePanic) Unwrap() error { return base.ErrCorrupt }

const (
	// warnInterval is how often a message of one kind is logged as a warning.
	warnInterval = time.Minute
	// maxKinds bounds the map: dragonboat has a few hundred formats.
	maxKinds = 1024
)

// messageLimiter limits how often messages of one kind are warnings. The zero value is ready for use.
type messageLimiter struct {
	mu   sync.Mutex           // protects last
	last map[string]time.Time // when each kind was last logged as a warning
}

// first reports whether a message is the first of its kind in warnInterval.
func (k *messageLimiter) first(kind string, now time.Time) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if last, said := k.last[kind]; said && now.Sub(last) < warnInterval {
		return false
	}
	if k.last == nil || len(k.last) >= maxKinds {
		k.last = map[string]time.Time{}
	}
	k.last[kind] = now
	return true
}

// logRoute connects the goroutines of one NodeHost with the logger of its node. Messages of dragonboat
// do not say which NodeHost they are from, so its goroutines are recognized by their profiler labels,
// which they inherit from the goroutine that opened it.
type logRoute struct {
	router  *logRouter
	logger  *slog.Logger
	onPanic func(*enginePanic)
	labels  unsafe.Pointer // profiler labels of the NodeHost's goroutines; nil before Open; protected by router.mu
}

// Open runs open, which must create the NodeHost, on a new goroutine with the label cache_node, and
// returns its error or panic. It may be called once.
func (e *logRoute) Open(node string, open func() error) error {
	done := make(chan error, 1)
	go func() { done <- e.run(node, open) }()
	return <-done
}

func (e *logRoute) run(node string, open func() error) (err error) {
	defer recoverPanic(&err)
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels("cache_node", node)))
	e.router.mu.Lock()
	e.labels = goroutineLabels()
	e.router.mu.Unlock()
	return open()
}

// owns reports whether the calling goroutine belongs to the NodeHost. The caller holds router.mu.
func (e *logRoute) owns() bool { return e.labels != nil && e.labels == goroutineLabels() }

// recoverPanic is deferred around calls of dragonboat. It turns an enginePanic into an error.
func recoverPanic(err *error) {
	switch p := recover().(type) {
	case nil:
	case *enginePanic:
		*err = p
	default:
		panic(p)
	}
}

// goroutineLabels returns the labels of the calling goroutine. The runtime keeps this
// function for linkname (go.dev/issue/67401).
//
//go:linkname goroutineLabels runtime/pprof.runtime_getProfLabel
func goroutineLabels() unsafe.Pointer
