package redis

import (
	"maps"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// pubsubCommand implements PUBSUB.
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
		return proto.Int(len(t.topicNames(true)))
	case sub == "numpat":
		return wrongArity("pubsub|numpat")
	}
	return unknownSubcommand(args)
}

func (t *txn) activeChannels(pattern glob) proto.Value {
	if len(pattern) > maxPatternBytes {
		return patternTooLong()
	}
	t.fail(topic{string(pattern), true}.check(t.ctx, t.session, cache.MayRead))
	var list []proto.Value
	for _, name := range t.topicNames(false) {
		if t.err == nil && pattern.matches(name) {
			list = append(list, t.element([]byte(name)))
		}
	}
	return proto.Array(list...)
}

func (t *txn) subscriberCounts(channels arguments) proto.Value {
	var list []proto.Value
	for _, name := range channels {
		channel := topic{name: string(name)}
		t.fail(channel.check(t.ctx, t.session, cache.MayRead))
		if t.err != nil {
			break
		}
		list = append(list, t.element(name), proto.Int(t.s.channels.subscribers(channel)+t.peerSubscribers(channel)))
	}
	return proto.Array(list...)
}

// topicNames returns the channels or the patterns that have subscribers on any server.
func (t *txn) topicNames(patterns bool) []string {
	names := slices.AppendSeq(t.s.channels.names(patterns), maps.Keys(t.peerCounts(kindPrefix(patterns))))
	slices.Sort(names)
	return slices.Compact(names)
}

func (t *txn) peerSubscribers(channel topic) int {
	if len(channel.name) > cache.MaxPrimaryBytes {
		return 0
	}
	return t.peerCounts(channel.prefix())[channel.name]
}

// receivers returns the number of subscriptions on all servers that match a channel.
func (t *txn) receivers(channel string) int {
	n := t.s.channels.receivers(channel) + t.peerSubscribers(topic{name: channel})
	for pattern, subscribers := range t.peerCounts(kindPrefix(true)) {
		if glob(pattern).matches(channel) {
			n += subscribers
		}
	}
	return n
}

// names returns the channels or the patterns that have subscribers.
func (h *hub) names(patterns bool) []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return slices.Collect(maps.Keys(h.table(topic{pattern: patterns})))
}

func (h *hub) subscribers(t topic) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.table(t)[t.name])
}
