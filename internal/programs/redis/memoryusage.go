package redis

import (
	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

const (
	// defaultSamples is how many elements of a collection MEMORY USAGE reads, as in Redis.
	defaultSamples = 5
	// maxSamples and maxSampledBytes bound that, whatever the client asks for.
	maxSamples      = 10_000
	maxSampledBytes = 1 << 20
)

// memoryKeys finds the key of MEMORY USAGE. The other subcommands have none.
func memoryKeys(args arguments) keySpec {
	if len(args) < 3 || keyword(args[1]) != "usage" {
		return keySpec{}
	}
	return keySpec{2, 2, 1}
}

// memoryCommand implements MEMORY USAGE. It returns the bytes of a key's names and values, before compression.
func memoryCommand(t *txn, args arguments) proto.Value {
	if keyword(args[1]) != "usage" {
		return t.lack(unknownSubcommand(args).Text)
	}
	if len(args) < 3 {
		return wrongArity("memory|usage")
	}
	samples, refusal := parseSamples(args[3:])
	if refusal.IsError() {
		return refusal
	}
	var bytes int64
	for item := range t.items(string(args[2])) {
		bytes += int64(len(item.Key.Primary) + len(item.Key.Secondary) + len(item.Value))
		if item.Key.Secondary == "" && isHeader(item) {
			bytes += t.estimatePages(item, samples)
		}
	}
	if bytes == 0 {
		return proto.Null()
	}
	return proto.Int(bytes)
}

func parseSamples(options arguments) (samples int, refusal proto.Value) {
	samples = defaultSamples
	for ; len(options) > 0; options = options[2:] {
		if len(options) < 2 || keyword(options[0]) != "samples" {
			return 0, proto.Error(errSyntax)
		}
		switch n, ok := proto.ParseInt(options[1]); {
		case !ok:
			return 0, proto.Error(errNotInteger)
		case n < 0:
			return 0, proto.Error(errSyntax)
		case n == 0:
			samples = maxSamples
		default:
			samples = int(min(n, maxSamples))
		}
	}
	return samples, refusal
}

// estimatePages extrapolates the size of a collection's pages from its first elements.
func (t *txn) estimatePages(header cache.Item, samples int) int64 {
	c := t.decode(header)
	if c == nil {
		return 0
	}
	var sampled, bytes int64
	if c.Paged() {
		for e := range c.Range(0, samples, false) {
			sampled++
			bytes += int64(len(e.Value))
			if bytes > maxSampledBytes {
				break
			}
		}
	}
	t.failKey(header.Key.Primary, c.Err())
	t.holdPages(-c.Held())
	return bytes * int64(c.Len()) / max(sampled, 1)
}
