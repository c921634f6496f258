package metrics

import (
	"cmp"
	"log/slog"
	"slices"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/alertkind"
)

const (
	// maxAlerts bounds the active alerts that the application raises. More alerts at once would not help an operator.
	maxAlerts = 256
	// maxBuiltInAlerts separately bounds the cache's own alerts, which are those with a Prometheus rule. It allows several for each
	// node and Raft group of the largest cluster.
	maxBuiltInAlerts = 4096
)

// alerts holds the active alerts and reports every change to one listener.
type alerts struct {
	logger *slog.Logger
	clock  base.Clock
	notify func(base.Alert) // may be nil

	// mu protects the fields below. It is not held while notify runs.
	mu         sync.Mutex
	active     map[string]base.Alert
	pending    []base.Alert // changes not delivered yet, in order
	delivering bool         // a goroutine is delivering the pending changes
	dropping   bool         // an alert was dropped for lack of room, and none has resolved since
}

func (a *alerts) raise(name, message string) {
	a.mu.Lock()
	alert, known := a.active[name]
	if !known && !a.hasRoomLocked(name) {
		first := !a.dropping
		a.dropping = true
		a.mu.Unlock()
		if first {
			a.logger.Warn("too many alerts are active; new ones are dropped until some resolve", "alert", name, "message", message)
		}
		return
	}
	alert.Message = message
	if !known {
		alert.Name, alert.Rule, alert.Since, alert.Active = name, alertkind.Of(name).Rule, a.clock(), true
		a.pending = append(a.pending, alert)
	}
	a.active[name] = alert
	a.deliverLocked()
}

// hasRoomLocked reports whether a new alert with this name fits within maxAlerts or, if it is built in, maxBuiltInAlerts.
func (a *alerts) hasRoomLocked(name string) bool {
	if len(a.active) < maxAlerts {
		return true
	}
	builtIn := 0
	for _, alert := range a.active {
		if alert.Rule != "" {
			builtIn++
		}
	}
	if alertkind.Of(name).Rule != "" {
		return builtIn < maxBuiltInAlerts
	}
	return len(a.active)-builtIn < maxAlerts
}

func (a *alerts) clear(name string) {
	a.mu.Lock()
	if alert, known := a.active[name]; known {
		delete(a.active, name)
		a.dropping = false
		alert.Active = false
		a.pending = append(a.pending, alert)
	}
	a.deliverLocked()
}

// deliverLocked delivers the pending changes, unless another goroutine is already doing so. The listener therefore gets one change at
// a time, in order, and may itself raise and clear alerts. deliverLocked must be called with mu held, and releases it.
func (a *alerts) deliverLocked() {
	if a.delivering {
		a.mu.Unlock()
		return
	}
	a.delivering = true
	for len(a.pending) > 0 {
		changes := a.pending
		a.pending = nil
		a.mu.Unlock()
		for _, alert := range changes {
			a.deliver(alert)
		}
		a.mu.Lock()
	}
	a.delivering = false
	a.mu.Unlock()
}

func (a *alerts) deliver(alert base.Alert) {
	if alert.Active {
		a.logger.Warn("alert firing", "alert", alert.Name, "message", alert.Message)
	} else {
		a.logger.Info("alert resolved", "alert", alert.Name, "since", alert.Since)
	}
	if a.notify != nil {
		a.notify(alert)
	}
}

func (a *alerts) list() []base.Alert {
	a.mu.Lock()
	list := make([]base.Alert, 0, len(a.active))
	for _, alert := range a.active {
		list = append(list, alert)
	}
	a.mu.Unlock()
	slices.SortFunc(list, func(x, y base.Alert) int {
		return cmp.Or(x.Since.Compare(y.Since), cmp.Compare(x.Name, y.Name))
	})
	return list
}
