package node

import (
	"fmt"
	"log/slog"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/outside"
)

const (
	alertCallback = "callback_hangs"
	// callbackAlarm is the delay of a callback that raises the alert. A system log stands still for a second or two now and then.
	callbackAlarm = 10 * time.Second
)

// callbacks keep the logger, OnAlert and OnFatal of the program from holding up the node, which calls them under locks.
type callbacks struct{ log, alerts, fatal outside.Relay }

// guard returns the configuration with callbacks that go through the relays.
func (c *callbacks) guard(cfg Config) Config {
	cfg.Logger = c.log.Logger(cfg.Logger)
	if onAlert := cfg.OnAlert; onAlert != nil {
		cfg.OnAlert = func(a base.Alert) { c.alerts.Do(func() { onAlert(a) }) }
	}
	if onFatal := cfg.OnFatal; onFatal != nil {
		cfg.OnFatal = func(err error) { c.fatal.Do(func() { onFatal(err) }) }
	}
	return cfg
}

// logDropped says what the program has missed, once its logger works.
func (c *callbacks) logDropped(logger *slog.Logger) {
	if c.log.Delay() > 0 {
		return
	}
	if lines, alerts := c.log.TakeDropped(), c.alerts.TakeDropped(); lines+alerts > 0 {
		logger.Warn("dropped calls to the logger or OnAlert because it was blocked for too long", "lines", lines, "alerts", alerts)
	}
}

// lookCallbacks tells of a logger or an OnAlert that hangs.
func (n *Node) lookCallbacks() {
	name, delay := "Logger", n.callbacks.log.Delay()
	if delay < callbackAlarm {
		name, delay = "OnAlert", n.callbacks.alerts.Delay()
	}
	n.alert(alertCallback, fmt.Sprintf("Observe.%s has been too slow for %v; the node keeps serving and drops what does not fit in the queue",
		name, delay.Round(time.Second)), delay >= callbackAlarm)
	n.callbacks.logDropped(n.cfg.Logger)
}

// leaveCallbacks waits for the code of the program that the node has called. A callback that hangs, or that has called Close
// itself, is left behind, and is not called again.
func (n *Node) leaveCallbacks() {
	c := &n.callbacks
	if !outside.Await(&c.log, &c.alerts, &c.fatal, n.credentials, &n.restartChecks.calls) {
		n.cfg.Logger.Warn("a callback or certificate provider is blocked or called Close; closing the node without waiting for it")
	}
	c.logDropped(n.cfg.Logger)
	for _, relay := range []*outside.Relay{&c.log, &c.alerts} {
		if relay.Busy() {
			relay.Abandon()
		}
	}
}
