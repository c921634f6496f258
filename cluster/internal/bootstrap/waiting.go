package bootstrap

import (
	"context"
	"log/slog"
	"time"
)

// longWait is how long nodes that are started together may take to appear.
const longWait = time.Minute

// WaitLevel returns the level at which a node logs that it has waited so long for others.
func WaitLevel(waited time.Duration) slog.Level {
	if waited >= longWait {
		return slog.LevelError
	}
	return slog.LevelWarn
}

// logWaiting logs what the node waits for. Nodes that have only just met get the time to agree before that is an error.
func (b *Bootstrapper) logWaiting(ctx context.Context, waited time.Duration, wasStuck bool) (stuck bool) {
	b.mu.Lock()
	waiting := b.core.waiting()
	stuck = b.core.stuck()
	b.mu.Unlock()
	if stuck && wasStuck {
		b.cfg.Logger.Error("all peers respond, but none can bootstrap a cluster; start the new nodes with the same settings, and with their number as Expect (--expect)",
			"waiting", waiting)
		return stuck
	}
	b.cfg.Logger.Log(ctx, WaitLevel(waited), "waiting for other nodes to bootstrap the cluster before the cache can open", "waiting", waiting)
	return stuck
}

// stuck reports whether the settings keep this node from a cluster, rather than a node that is missing.
func (c *core) stuck() bool {
	if c.durable.accepted != nil {
		return false
	}
	contradicted := false
	for _, addr := range c.peers {
		x := c.contacts[addr]
		switch {
		case c.ownAddrs[addr]:
		case x == nil || !x.ok || x.last.status != statusFresh:
			return false
		case x.problem != "":
			contradicted = true
		}
	}
	if contradicted {
		return true
	}
	anyExpects := false
	for _, m := range c.reachable() {
		if len(m.unresolved) > 0 {
			return false // that node reports what it waits for
		}
		anyExpects = anyExpects || m.settings.Expect > 0
	}
	// An Expect that somebody chose may count nodes that no list names. An inferred one counts the list.
	return !anyExpects || c.defaults.Expect
}
