package redis

import (
	"time"

	"github.com/distributedcache/cache"
)

// errReadOnly makes Sentinel clients ask for the master again.
const errReadOnly = "READONLY this site is not the primary; connect to the other site"

// errLagExceeded replaces it on a primary whose bound on loss stops the writes.
const errLagExceeded = "READONLY writes are stopped, because the archive was not confirmed within --archive-max-lag; run cachectl doctor"

// demotionTime is how long after a demotion the server keeps closing connections. Other servers may name it as the master for a
// moment, and a client that only reads would then stay with the standby.
const demotionTime = 2 * time.Second

func (s *Server) isPrimary() bool { return s.cache.SiteRole() == cache.SitePrimary }

// dismissClients closes the connections of the data port once their running commands have their replies. Without its reply, a
// client would repeat an applied command at the other site.
func (s *Server) dismissClients() {
	for _, c := range s.allConns() {
		if c.port == dataPort && !c.dismissed.Swap(true) {
			c.interrupt()
		}
	}
}

// stopping reports whether the connection must take no further commands.
func (c *conn) stopping() bool { return c.s.closing.Load() || c.dismissed.Load() }

// roleName returns "master" on the primary, and otherwise the word that a command uses for a replica.
func (s *Server) roleName(replica string) string {
	if s.isPrimary() {
		return "master"
	}
	return replica
}
