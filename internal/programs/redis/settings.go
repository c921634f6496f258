package redis

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	eventsSetting = "notify-keyspace-events"
	// eventFlags describe the notifications that are always on.
	eventFlags = "Egx"
)

// config implements CONFIG for the settings that clients and tools ask about. None of them can change.
func (c *conn) config(args arguments) proto.Value {
	switch sub := keyword(args[1]); {
	case sub == "set" && len(args) == 4 && keyword(args[2]) == eventsSetting:
		if strings.Trim(string(args[3]), eventFlags) != "" {
			return proto.Errorf("ERR CONFIG SET failed (possibly related to argument '%s') - only the flags %s are supported, and they are always on",
				eventsSetting, eventFlags)
		}
		return proto.OK()
	case sub != "get":
		return unknownSubcommand(args)
	case len(args) < 3:
		return wrongArity("config|get")
	}
	eviction := c.evictionSummary()
	settings := map[string]string{
		"databases": strconv.Itoa(Databases), "timeout": "0", "save": "", "appendonly": "yes", eventsSetting: eventFlags,
		"maxmemory": strconv.FormatInt(eviction.maxBytes, 10), "maxmemory-policy": eviction.policy(),
	}
	var found []string
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		if slices.ContainsFunc(args[2:], func(pattern []byte) bool { return glob(strings.ToLower(string(pattern))).matches(name) }) {
			found = append(found, name, settings[name])
		}
	}
	return proto.Map(proto.Strings(found...)...)
}

// evictionSummary describes the eviction rules in the terms of Redis.
type evictionSummary struct {
	maxBytes int64 // of the rules that cover a key of the connection's database
	evicted  int64 // by this node, under all rules
}

func (e evictionSummary) policy() string {
	if e.maxBytes > 0 {
		return "allkeys-lru"
	}
	return "noeviction"
}

func (c *conn) evictionSummary() (e evictionSummary) {
	ctx, cancel := c.s.timeout()
	defer cancel()
	rules, _ := c.s.cache.Admin().Eviction(ctx) // it fails only once the cache is closed
	for _, rule := range rules {
		e.evicted += rule.Evicted
		if slices.ContainsFunc(max(c.db, 0).ranges(""), cache.PrimaryPrefix(rule.Prefix).Overlaps) {
			e.maxBytes += rule.MaxBytes
		}
	}
	return e
}
