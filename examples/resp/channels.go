package resp

import (
	"maps"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/resp/internal/proto"
)

// pubsubCommand implements PUBSUB, for the subscriptions of this server.
func pubsubCommand(t *txn, args arguments) proto.Value {
	switch sub := keyword(args[1]); {
	case sub == "channels" && len(args) == 2:
		return t.activeChannels("*")
	case sub == "channels" && len(args) == 3:
		return t.activeChannels(glob(args[2]))
	case sub == "channels":
		return proto.Errorf("ERR unknown subcommand or wrong number of arguments for '%s'. Try PUBSUB HELP.", args[1])
	case sub == "numsub":
		return t.subscriberCounts(args[2:])
	case sub == "numpat" && len(args) == 2:
		return proto.Int(len(t.s.channels.names(true)))
	case sub == "numpat":
		return wrongArity("pubsub|numpat")
	}
	return unknownSubcommand(args)
}

func (t *txn) activeChannels(pattern glob) proto.Value {
	if len(pattern) > maxPatternBytes {
		return patternTooLong()
	}
	t.fail(check(t.ctx, t.session, cache.MayRead, topic{string(pattern), true}.keys()))
	var list []proto.Value
	for _, name := range t.s.channels.names(false) {
		if t.err == nil && pattern.matches(name) {
			list = append(list, t.element([]byte(name)))
		}
	}
	return proto.Array(list...)
}

func (t *txn) subscriberCounts(channels arguments) proto.Value {
	var list []proto.Value
	for _, name := range channels {
		t.fail(check(t.ctx, t.session, cache.MayRead, cache.Primary(string(name))))
		if t.err != nil {
			break
		}
		list = append(list, t.element(name), proto.Int(t.s.channels.subscribers(string(name))))
	}
	return proto.Array(list...)
}

// names returns the channels or the patterns that have subscribers.
func (h *hub) names(patterns bool) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.table(topic{pattern: patterns})))
}

func (h *hub) subscribers(channel string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.channels[channel])
}
