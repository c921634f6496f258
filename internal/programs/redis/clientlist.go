package redis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// listing is what other connections can know about one.
type listing struct {
	name          string
	db            database
	resp3         bool
	subscribed    bool
	authenticated bool
	identity      string
}

// updateListing runs before replies are sent, so that a client finds what it has been told.
func (c *conn) updateListing() {
	now := listing{
		name: c.name, db: c.db, resp3: c.resp3, subscribed: len(c.topics) > 0,
		authenticated: c.store != nil, identity: c.identity,
	}
	if known := c.listing.Load(); known == nil || *known != now {
		c.listing.Store(new(now))
	}
}

// describe returns the line of CLIENT LIST. Any goroutine may call it.
func (c *conn) describe(l *listing) string {
	flags, protocol := "N", 2
	if l.subscribed {
		flags = "P"
	}
	if l.resp3 {
		protocol = 3
	}
	return fmt.Sprintf("id=%d addr=%s laddr=%s name=%s age=%d flags=%s db=%d resp=%d\n",
		c.id, c.nc.RemoteAddr(), c.nc.LocalAddr(), l.name, int(time.Since(c.opened).Seconds()), flags, l.db, protocol)
}

// clientFilter is the options of CLIENT LIST.
type clientFilter struct {
	kind string
	ids  map[int64]bool
}

func parseClientFilter(args arguments) (f clientFilter, refusal proto.Value) {
	switch {
	case len(args) == 0:
	case len(args) == 2 && keyword(args[0]) == "type":
		f.kind = keyword(args[1])
		if !slices.Contains([]string{"normal", "pubsub", "master", "replica", "slave"}, f.kind) {
			refusal = proto.Errorf("ERR Unknown client type '%.128s'", args[1])
		}
	case len(args) > 1 && keyword(args[0]) == "id":
		f.ids = map[int64]bool{}
		for _, arg := range args[1:] {
			id, ok := proto.ParseInt(arg)
			if !ok {
				return f, proto.Error("ERR Invalid client ID")
			}
			f.ids[id] = true
		}
	default:
		refusal = proto.Error(errSyntax)
	}
	return f, refusal
}

func (f clientFilter) matches(id int64, l *listing) bool {
	switch {
	case f.ids != nil:
		return f.ids[id]
	case f.kind == "normal":
		return !l.subscribed
	case f.kind == "pubsub":
		return l.subscribed
	}
	return f.kind == ""
}

// monitors reports whether the client may monitor, or returns an error if its token is no longer valid. It avoids Check, which
// would audit a denial whenever a worker starts.
func (c *conn) monitors() (bool, error) {
	if c.session == nil || c.session.Allows(cache.MayMonitor|cache.MayOperate, cache.All()) {
		return true, nil
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	return false, c.session.View(ctx, func(*cache.Tx) error { return nil })
}

// clientList implements CLIENT LIST. Only a client that may monitor sees the connections of other roles.
func (c *conn) clientList(args arguments) proto.Value {
	filter, refusal := parseClientFilter(args[2:])
	if refusal.IsError() {
		return refusal
	}
	monitors, err := c.monitors()
	if err != nil {
		return c.s.errorReply(err)
	}
	c.updateListing()
	conns := c.s.allConns()
	slices.SortFunc(conns, func(a, b *conn) int { return cmp.Compare(a.id, b.id) })
	var lines strings.Builder
	for _, other := range conns {
		l := other.listing.Load()
		sameRoles := l.authenticated && l.identity == c.identity
		visible := monitors || sameRoles
		if other.port != dataPort || !visible || !filter.matches(other.id, l) {
			continue
		}
		line := other.describe(l)
		if err := c.work.Add(len(line)); err != nil {
			return c.s.errorReply(err)
		}
		lines.WriteString(line)
	}
	return proto.Value{Kind: proto.KindVerbatim, Text: lines.String()}
}
