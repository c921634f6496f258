package bootstrap

import (
	"context"
	"log/slog"
	"time"
)

// longWait is how long nodes that are started together may take to appear.
const longWait = time.Minute

// WaitLevel returns the log level for a message that a node is still waiting for others, given how long it has waited.
func WaitLevel(waited time.Duration) slog.Level {
	if waited >= longWait {
		return slog.LevelError
	}
	return slog.LevelWarn
}

// logWaiting logs what the node is waiting for. It logs an error about the settings only if the node was also stuck at the
// previous call, since nodes that have just met need time to agree.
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

// stuck reports whether the bootstrap is blocked by the nodes' settings, rather than by a missing node.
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
			return false // that node is waiting for a peer, and logs so itself
		}
		anyExpects = anyExpects || m.settings.Expect > 0
	}
	// An explicit Expect may count nodes that are in no peer list and have yet to appear. An inferred one counts only listed nodes.
	return !anyExpects || c.defaults.Expect
}
