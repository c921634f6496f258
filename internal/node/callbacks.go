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
	// callbackAlarm is how long a callback must be delayed to raise the alert. A system log can normally stall for a second or two.
	callbackAlarm = 10 * time.Second
)

// callbacks decouples the node from the application's logger, OnAlert and OnFatal. The node calls them while it holds locks, so each
// goes through a relay that keeps a slow callback from blocking the node.
type callbacks struct{ log, alerts, fatal outside.Relay }

// guard returns a copy of cfg whose callbacks go through the relays.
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

// logDropped logs how many log lines and alerts the relays have dropped. It does nothing while the logger is still delayed.
func (c *callbacks) logDropped(logger *slog.Logger) {
	if c.log.Delay() > 0 {
		return
	}
	if lines, alerts := c.log.TakeDropped(), c.alerts.TakeDropped(); lines+alerts > 0 {
		logger.Warn("dropped calls to the logger or OnAlert because it was blocked for too long", "lines", lines, "alerts", alerts)
	}
}

// checkCallbacks raises an alert while the logger or OnAlert is blocked, and clears it otherwise.
func (n *Node) checkCallbacks() {
	name, delay := "Logger", n.callbacks.log.Delay()
	if delay < callbackAlarm {
		name, delay = "OnAlert", n.callbacks.alerts.Delay()
	}
	n.alert(alertCallback, fmt.Sprintf("Observe.%s has been too slow for %v; the node keeps serving and drops what does not fit in the queue",
		name, delay.Round(time.Second)), delay >= callbackAlarm)
	n.callbacks.logDropped(n.cfg.Logger)
}

// awaitCallbacks waits for the node's outstanding calls into application code. A callback that hangs, or that has itself called
// Close, is abandoned and is not called again.
func (n *Node) awaitCallbacks() {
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
