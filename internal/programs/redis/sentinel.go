package redis

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

// monitorInterval is how often the server looks for a new master.
const monitorInterval = 100 * time.Millisecond

// label returns the name of the node label that holds the port's address.
func (p port) label() string {
	return [...]string{dataPort: "redis", sentinelPort: "redis-sentinel"}[p]
}

func (p port) mode() string { return [...]string{dataPort: "standalone", sentinelPort: "sentinel"}[p] }

// advertised returns the address at which clients reach a listener, or "" if it has no port.
func (s *Server) advertised(addr net.Addr) string {
	host, number, err := net.SplitHostPort(addr.String())
	if err != nil {
		return ""
	}
	if s.opts.Advertise != "" {
		host = s.opts.Advertise
	} else if net.ParseIP(host).IsUnspecified() {
		if host, err = os.Hostname(); err != nil {
			return ""
		}
	}
	return net.JoinHostPort(host, number)
}

// endpoint is one port of one server.
type endpoint struct{ node, host, port string }

func endpointOf(m cache.Member, p port) *endpoint {
	host, number, err := net.SplitHostPort(m.Labels[p.label()])
	if err != nil || !m.Serving {
		return nil
	}
	return &endpoint{m.ID, host, number}
}

// topology is what this server tells Sentinel clients.
type topology struct {
	serving   bool        // this node is
	primary   bool        // this site is
	master    *endpoint   // nil if there is none
	sentinels []*endpoint // of the other servers

	peers map[string]time.Time // when each of the other servers that serve started, by node ID
}

// topology picks the master: of the serving members in the most preferred leader zone, the one that
// started first. It is a gateway only if no node with replicas can be. All servers agree on that without talking to each other. Correctness does not
// depend on it, because every server can serve every key. A standby has no master, and neither has a primary beyond
// its bound on loss.
func (s *Server) topology() (t topology) {
	var best cache.Member
	t.peers = map[string]time.Time{}
	for _, m := range s.cache.Members() {
		better := cmp.Or(cmp.Compare(m.ZoneRank, best.ZoneRank), m.Started.Compare(best.Started)) < 0
		if m.NoReplicas != best.NoReplicas {
			better = best.NoReplicas
		}
		if e := endpointOf(m, dataPort); e != nil && (t.master == nil || better) {
			t.master, best = e, m
		}
		if m.Serving && !m.Self {
			t.peers[m.ID] = m.Started
		}
		if m.Self {
			t.serving = m.Serving
		} else if e := endpointOf(m, sentinelPort); e != nil {
			t.sentinels = append(t.sentinels, e)
		}
	}
	t.primary = s.isPrimary()
	if !t.serving || !t.primary || !s.cache.AcceptsWrites() {
		t.master = nil
	}
	return t
}

// monitor announces new masters, and disconnects all clients when the node loses its majority or its site is demoted.
func (s *Server) monitor() {
	var last *endpoint
	var primaryAt time.Time
	wasPrimary := false
	for ; s.ctx.Err() == nil; backoff.Sleep(s.ctx, monitorInterval) {
		t := s.topology()
		s.notePeers(t)
		s.updateRefusalAlert()
		if wasIsolated := s.isolated.Swap(!t.serving); !t.serving && !wasIsolated {
			s.log.Warn("this node cannot serve or has no majority; closing all Redis connections")
			for _, c := range s.allConns() {
				c.disconnect()
			}
		}
		if t.primary || wasPrimary {
			primaryAt = time.Now()
		}
		wasPrimary = t.primary
		if !t.primary {
			last = &endpoint{node: "another site", host: "0.0.0.0", port: "0"} // so that a promotion is announced
			if time.Since(primaryAt) < demotionTime {
				s.dismissClients()
			}
		}
		if t.master == nil || last != nil && *last == *t.master {
			continue
		}
		if last != nil {
			s.log.Info("Redis master changed", "from", last.node, "to", t.master.node)
			text := fmt.Appendf(nil, "%s %s %s %s %s", s.opts.SentinelName, last.host, last.port, t.master.host, t.master.port)
			s.switches.deliver(s.ctx, message{"+switch-master", text}, cache.AnyVersion)
		}
		last = t.master
	}
}

// sentinel implements SENTINEL.
func (c *conn) sentinel(args arguments) proto.Value {
	sub, name, t := keyword(args[1]), c.s.opts.SentinelName, c.s.topology()
	arity, known := map[string]int{"masters": 2, "master": 3, "get-master-addr-by-name": 3, "sentinels": 3, "replicas": 3, "slaves": 3}[sub]
	switch {
	case !known:
		return unknownSubcommand(args)
	case len(args) != arity:
		return wrongArity("sentinel|" + sub)
	case sub == "masters" && t.master == nil:
		return proto.Array()
	case sub == "masters":
		return proto.Array(t.describeMaster(name))
	case sub == "get-master-addr-by-name" && (t.master == nil || string(args[2]) != name):
		return proto.NullArray()
	case sub == "get-master-addr-by-name":
		return proto.Array(proto.Strings(t.master.host, t.master.port)...)
	case t.master == nil || string(args[2]) != name:
		return proto.Error("ERR No such master with that name")
	case sub == "master":
		return t.describeMaster(name)
	case sub == "sentinels":
		var list []proto.Value
		for _, e := range t.sentinels {
			list = append(list, e.describe(script.Digest([]byte(e.node)), "sentinel"))
		}
		return proto.Array(list...)
	}
	return proto.Array() // there are no replicas
}

func (e *endpoint) describe(name, role string, more ...string) proto.Value {
	fields := []string{"name", name, "ip", e.host, "port", e.port, "runid", script.Digest([]byte(e.node)), "flags", role}
	return proto.Map(proto.Strings(append(fields, more...)...)...)
}

func (t topology) describeMaster(name string) proto.Value {
	return t.master.describe(name, "master", "role-reported", "master", "num-slaves", "0",
		"num-other-sentinels", strconv.Itoa(len(t.sentinels)), "quorum", strconv.Itoa((len(t.sentinels)+1)/2+1))
}

// sentinelInfo returns the Sentinel section of INFO.
func (s *Server) sentinelInfo() []string {
	t := s.topology()
	if t.master == nil {
		return []string{"Sentinel", "sentinel_masters:0"}
	}
	return []string{"Sentinel", "sentinel_masters:1", fmt.Sprintf("master0:name=%s,status=ok,address=%s,slaves=0,sentinels=%d",
		s.opts.SentinelName, net.JoinHostPort(t.master.host, t.master.port), len(t.sentinels)+1)}
}
