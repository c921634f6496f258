package redis

import (
	"iter"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// On a server without a replica, each key that a transaction reads is a round trip. So a transaction announces the keys that it
// expects to read, and the cache fetches them together. A wrong guess costs only time.
const (
	// maxPrefetched bounds the keys of a command, the commands of an EXEC, and the IDs of a forecast that are announced at a time.
	maxPrefetched = 256
	// A forecast starts with firstForecast IDs, and grows by forecastGrowth while the script follows it.
	firstForecast  = 16
	forecastGrowth = 4
	// minForecastIDs is the shortest list that is worth a forecast.
	minForecastIDs = 4
	// maxIDBytes excludes the lists that hold whole jobs.
	maxIDBytes = 256
	// maxKeyWords bounds the search for an ID in a key.
	maxKeyWords = 12
	// maxKeyPatterns bounds the memory of a forecast.
	maxKeyPatterns = 64
)

// prefetch announces primaries. On a server with all replicas they are not even iterated.
func (t *txn) prefetch(primaries iter.Seq[string]) {
	if t.internals == nil || t.stopped() {
		return
	}
	t.fail(t.blameSize(t.internals.Prefetch(func(yield func(string) bool) {
		for primary := range primaries {
			if storable(cache.K(primary, "")) && !yield(primary) {
				return
			}
		}
	})))
}

// readTogether yields the primaries among the arguments of a command, and announces them ahead.
func (t *txn) readTogether(primaries arguments) iter.Seq[string] {
	return func(yield func(string) bool) {
		for chunk := range slices.Chunk(primaries, maxPrefetched) {
			if len(chunk) > 1 {
				t.prefetch(asStrings(chunk))
			}
			for primary := range asStrings(chunk) {
				if t.err != nil || !yield(primary) {
					return
				}
			}
		}
	}
}

func asStrings(words arguments) iter.Seq[string] {
	return func(yield func(string) bool) {
		for _, word := range words {
			if !yield(string(word)) {
				return
			}
		}
	}
}

// prefetchQueued announces the first key of each queued command that reads it.
func (t *txn) prefetchQueued(queued []call) {
	if len(queued) < 2 {
		return
	}
	t.prefetch(func(yield func(string) bool) {
		for i := range queued {
			k := &queued[i]
			at, readsKey := k.cmd.keysIn(k.args), k.cmd.is(reads|readsMany) || k.readsAndWrites()
			if at.first > 0 && readsKey && !yield(t.db.primary(k.args[at.first])) {
				return
			}
		}
	})
}

// forecast predicts the keys of a script. Job queues read a list of IDs, and then use keys such as "bull:mail:17:logs" for each ID. So
// if a key contains an ID from such a list, the same key is expected for the IDs that follow.
type forecast struct {
	unindexed [][]proto.Value
	ids       []string
	positions map[string]int // in ids
	announced map[keyPattern]span
	pops      int
}

// keyPattern is what surrounds the ID in a key.
type keyPattern struct {
	prefix string
	suffix string
}

// observe takes the reply of a command on a collection.
func (f *forecast) observe(reply *proto.Value) {
	if len(reply.Items) >= minForecastIDs {
		f.unindexed = append(f.unindexed, reply.Items)
	}
}

// observePop takes an element that was popped from a list. A script that keeps popping gets a forecast of the next ones.
func (f *forecast) observePop(popped proto.Value, list *opened, at end) {
	f.pops++
	if f.pops%maxPrefetched != minForecastIDs || len(popped.Bytes) > maxIDBytes {
		return
	}
	from, to := 0, min(maxPrefetched-1, list.Len())
	if at == back {
		from, to = list.Len()-to, list.Len()
	}
	ids := []proto.Value{popped}
	for e := range list.Range(from, to, at == back) {
		if len(e.Value) > maxIDBytes {
			break
		}
		ids = append(ids, proto.Bulk(e.Value))
	}
	f.unindexed = append(f.unindexed, ids)
}

func (f *forecast) empty() bool { return len(f.unindexed)+len(f.ids) == 0 }

func (f *forecast) index() {
	if f.positions == nil {
		f.positions, f.announced = map[string]int{}, map[keyPattern]span{}
	}
	for _, list := range f.unindexed {
		for i := range list {
			if id := list[i].Bytes; len(id) > 0 && len(id) <= maxIDBytes {
				f.ids = append(f.ids, string(id))
				f.positions[f.ids[len(f.ids)-1]] = len(f.ids) - 1
			}
		}
	}
	f.unindexed = nil
}

// expected yields the primaries that are likely to follow the keys of a command, unless it has yielded them before.
func (f *forecast) expected(db database, args arguments, at keySpec) iter.Seq[string] {
	return func(yield func(string) bool) {
		f.index()
		for i := at.first; i <= min(at.last, maxKeyPatterns); i += at.step {
			pattern, ids := f.following(db.primary(args[i]))
			for _, id := range ids {
				if !yield(pattern.prefix + id + pattern.suffix) {
					return
				}
			}
		}
	}
}

// following returns the pattern of a primary, and the IDs from its own on if they have yet to be announced.
func (f *forecast) following(primary string) (keyPattern, []string) {
	pattern, position, found := f.match(primary)
	last := f.announced[pattern]
	withinLast := last.from <= position && position < last.to
	if !found || withinLast {
		return pattern, nil
	}
	size := firstForecast
	if length := last.to - last.from; position >= last.to && position < last.to+length {
		size = min(length*forecastGrowth, maxPrefetched)
	}
	if len(f.announced) >= maxKeyPatterns {
		clear(f.announced)
	}
	next := span{position, min(position+size, len(f.ids))}
	f.announced[pattern] = next
	return pattern, f.ids[next.from:next.to]
}

// match finds the longest ID that consists of whole words of a primary, and the last of several.
func (f *forecast) match(primary string) (pattern keyPattern, position int, found bool) {
	var buffer [maxKeyWords]span
	words, longest := lastWords(buffer[:0], primary), 0
	for last := range words {
		for first := last; first < len(words); first++ {
			from, to := words[first].from, words[last].to
			if to-from <= longest {
				continue
			}
			if at, isID := f.positions[primary[from:to]]; isID {
				pattern, position, longest = keyPattern{primary[:from], primary[to:]}, at, to-from
			}
		}
	}
	return pattern, position, longest > 0
}

// lastWords fills the capacity of words with the parts of text between separators, from the last one backward.
func lastWords(words []span, text string) []span {
	to := len(text)
	for at := to - 1; at >= -1 && len(words) < cap(words); at-- {
		if at < 0 || isSeparator(text[at]) {
			words = append(words, span{at + 1, to})
			to = at
		}
	}
	return words
}

func isSeparator(c byte) bool { return c == ':' || c == '/' || c == '.' || c == '|' }
