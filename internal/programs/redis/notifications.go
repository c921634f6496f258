package redis

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	keyEventPrefix = "__keyevent@"
	keySpacePrefix = "__keyspace@"
	// rolesLifetime is how long a feed uses its copy of the roles.
	rolesLifetime = 10 * time.Second
	// A feed remembers the hashes that it has reported, because their fields can expire in several transactions.
	maxReportedBytes = 4 << 20
	reportedLifetime = time.Hour
)

func (db database) eventChannel(event string) string {
	return keyEventPrefix + strconv.Itoa(int(db)) + "__:" + event
}

// databaseOf returns the Redis key that a primary holds, if any.
func databaseOf(primary string) (db database, key string, ok bool) {
	rest, reserved := strings.CutPrefix(primary, reservedPrefix)
	if !reserved {
		internal := primary == publishPrimary || strings.HasPrefix(primary, cache.LockPrefix) || strings.HasPrefix(primary, cache.LoaderPrefix)
		return 0, primary, !internal
	}
	digits, key, _ := strings.Cut(rest, "/")
	n, ok := proto.ParseInt([]byte(digits))
	return database(n), key, ok && n > 0 && n < Databases
}

func (t topic) matches(channel string) bool {
	return t.pattern && glob(t.name).matches(channel) || !t.pattern && t.name == channel
}

// notifications returns the range to watch for a topic, if it asks for notifications. A pattern must
// start with "__key", because a watch of all keys is too expensive to come with "*".
func (t topic) notifications() (watched cache.Range, ok bool) {
	if !strings.HasPrefix(t.name, "__key") {
		return watched, false
	}
	for db := range database(Databases) {
		if !t.matches(db.eventChannel("expired")) && !t.matches(db.eventChannel("del")) {
			continue
		}
		if ok || db == 0 {
			return cache.All(), true
		}
		watched, ok = cache.PrimaryPrefix(db.prefix()), true
	}
	return watched, ok
}

// source returns the range whose feed serves a topic. All topics also receive published messages.
func (t topic) source() cache.Range {
	if watched, ok := t.notifications(); ok {
		return watched
	}
	return cache.Primary(publishPrimary)
}

// supported is false for a topic that names only notifications which are never sent.
func (t topic) supported() bool {
	_, notifies := t.notifications()
	return notifies || !strings.HasPrefix(t.name, keyEventPrefix) && !strings.HasPrefix(t.name, keySpacePrefix)
}

// warnOfSilentTopics logs a subscription to notifications that are never sent, at most once a minute.
func (c *conn) warnOfSilentTopics(topics []topic) {
	i := slices.IndexFunc(topics, func(t topic) bool { return !t.supported() })
	if i >= 0 && c.s.silentTopics.allow() {
		c.s.log.Warn("a Redis client subscribed to notifications that are never sent; there are only __keyevent@<db>__:expired and :del",
			"client", c.nc.RemoteAddr(), "channel", topics[i].name)
	}
}

// checkTopic returns an error reply if the client cannot subscribe to t.
func (c *conn) checkTopic(ctx context.Context, t topic) (refusal proto.Value) {
	if len(t.name) > cache.MaxPrimaryBytes {
		return c.s.errorReply(errLongChannel)
	}
	var err error
	switch _, notifies := t.notifications(); {
	case c.port == sentinelPort:
	case notifies: // permissions apply to each key, but the token must still be valid
		err = c.store.View(ctx, func(*cache.Tx) error { return nil })
	default:
		err = t.check(ctx, c.session, cache.MayRead)
	}
	if err != nil {
		return c.s.errorReply(err)
	}
	return refusal
}

// notify tells the subscribers of a feed if an event has deleted a key, or the key has expired.
func (s *Server) notify(f *feed, event cache.Event) {
	db, key, ok := databaseOf(event.Item.Key.Primary)
	if !ok || !s.endsKey(f, event) {
		return
	}
	m := message{db.eventChannel("del"), []byte(key)}
	if event.Kind == cache.EventExpire {
		m.channel = db.eventChannel("expired")
	}
	if s.opts.Auth {
		f.roles.refresh(s)
	}
	s.channels.send(s.ctx, f.source, m, func(sub subscriber) (bool, error) {
		if sub.session != nil && f.roles.exclude(sub.session.Principal(), cache.K(event.Item.Key.Primary, "")) {
			return false, nil
		}
		err := check(s.ctx, sub.session, cache.MayRead, cache.Primary(event.Item.Key.Primary))
		if errors.Is(err, cache.ErrPermission) {
			return false, nil
		}
		return true, err
	})
}

// endsKey reports whether an event is the one that stands for the end of its key. For a hash that is the first
// removal of a field after which the hash is found empty.
func (s *Server) endsKey(f *feed, event cache.Event) bool {
	key := event.Item.Key
	switch {
	case collection.IsPage(key.Secondary):
		return false
	case event.Kind == cache.EventPut:
		f.reportedGone.remove(key.Primary)
		return false
	case event.Kind != cache.EventDelete && event.Kind != cache.EventExpire:
		return false
	case key.Primary == f.lastRemoval.Key.Primary && event.Item.Version == f.lastRemoval.Version:
		return false
	}
	f.lastRemoval = event.Item
	if key.Secondary == "" {
		return true
	}
	if _, reported := f.reportedGone.get(key.Primary); reported {
		return false
	}
	ctx, cancel := s.timeout()
	defer cancel()
	t := txn{r: direct{ctx, s.cache}}
	if t.exists(key.Primary) || t.err != nil {
		return false
	}
	f.reportedGone.put(key.Primary, struct{}{}, len(key.Primary))
	return true
}

// roleFilter skips permission checks that would fail. Each would put a denial into the audit log, for
// a key that the subscriber never asked for. It grants nothing.
type roleFilter struct {
	rules  map[string][]cache.Rule // by role
	loaded time.Time
}

func (f *roleFilter) refresh(s *Server) {
	if time.Since(f.loaded) < rolesLifetime {
		return
	}
	ctx, cancel := s.timeout()
	defer cancel()
	roles, _ := s.cache.Admin().Roles(ctx) // without them, every key is checked
	f.loaded = time.Now()
	f.rules = map[string][]cache.Rule{}
	for _, role := range roles {
		f.rules[role.Name] = role.Rules
	}
}

func (f *roleFilter) exclude(p cache.Principal, key cache.Key) bool {
	if len(p.Roles) == 0 { // the credential is no longer valid, and the check must say so
		return false
	}
	var allowed, denied cache.Access
	for _, role := range p.Roles {
		rules, known := f.rules[role]
		if !known {
			return false
		}
		for _, rule := range rules {
			if rule.Range.Contains(key) {
				allowed |= rule.Allow
				denied |= rule.Deny
			}
		}
	}
	return (allowed&^denied)&cache.MayRead == 0
}
