//go:build linux

package clients

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/anishathalye/porcupine"
	"github.com/cespare/xxhash/v2"
)

// The model is Redis for one family of keys, in which each key keeps its type. Values are their IDs, and replies are
// text: nil, a number, a word, or a list in brackets.

// step is one atomic step of a client: a command, a transaction or a script.
type step struct {
	commands [][]string
	atomic   string // "multi" or "eval", and empty for a single command
	// watch is the number of the WATCH that this step is, or that guards its transaction; 0 if there is none.
	watch    int64
	client   int
	sequence int // among the steps of the client that have a reply, which apply in this order
}

// unknown is the reply of a step that may have been applied.
const unknown = "?"

// keyspace holds a string as one word, a list in order, and sorted "field=value", "member" or "score=member" for the
// other types. A stream is the number of entries ever added, and then "ID field value" for each entry. It is never modified once a step has returned it.
type keyspace map[string][]string

// modelState is a keyspace with the latest step of each client. Like a keyspace, watches is never modified.
type modelState struct {
	keys    keyspace
	watches map[int64][]string // the keys of each WATCH, until one of them is written
	applied [maxClients]int
}

// maxClients bounds the connections that use one family.
const maxClients = 8

func redisModel() porcupine.Model {
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{modelState{keys: keyspace{}, watches: map[int64][]string{}}} },
		Step: func(state, input, output any) []any { return state.(modelState).step(input.(step), output.(string)) },
		Hash: func(state any) uint64 { return state.(modelState).hash() },
		Equal: func(a, b any) bool {
			x, y := a.(modelState), b.(modelState)
			return x.applied == y.applied && maps.EqualFunc(x.keys, y.keys, slices.Equal) && maps.EqualFunc(x.watches, y.watches, slices.Equal)
		},
	}
	return model.ToModel()
}

// hash does not depend on the order of maps.
func (s modelState) hash() (sum uint64) {
	for key, words := range s.keys {
		h := xxhash.Sum64String(key)
		for _, word := range words {
			h = 31*h + xxhash.Sum64String(word)
		}
		sum += h
	}
	for id := range s.watches {
		sum += uint64(id * id)
	}
	return sum
}

// step returns the states in which Redis can be after it has given this reply.
func (s modelState) step(in step, reply string) (next []any) {
	if reply != unknown {
		if s.applied[in.client] != in.sequence-1 {
			return nil
		}
		s.applied[in.client] = in.sequence
	}
	if in.watch != 0 {
		_, intact := s.watches[in.watch]
		s.watches = maps.Clone(s.watches)
		delete(s.watches, in.watch)
		switch {
		case in.commands[0][0] == "WATCH":
			s.watches[in.watch] = in.commands[0][1:]
			return []any{s}
		case !intact && (reply == "nil" || reply == unknown):
			return []any{s}
		case !intact:
			return nil
		}
	}
	for _, o := range s.keys.outcomes(in.commands) {
		expected := strings.Join(o.replies, " ")
		if in.atomic != "" {
			expected = list(o.replies)
		}
		if reply == unknown || reply == expected {
			next = append(next, modelState{o.keys, s.watchesAfter(o.written), s.applied})
		}
	}
	return next
}

// watchesAfter returns the watches that writes to some keys leave intact.
func (s modelState) watchesAfter(written []string) map[int64][]string {
	watches := s.watches
	for id, keys := range s.watches {
		if slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(written, key) }) {
			watches = maps.Clone(watches)
			delete(watches, id)
		}
	}
	return watches
}

type outcome struct {
	keys    keyspace
	replies []string
	written []string // keys that a command has changed, even if a later one has changed them back
}

// outcomes returns what commands can do. SPOP is the only one with a choice.
func (k keyspace) outcomes(commands [][]string) (all []outcome) {
	if len(commands) == 0 {
		return []outcome{{keys: k}}
	}
	command, choices := commands[0], 1
	if command[0] == "SPOP" {
		choices = max(len(k[command[1]]), 1)
	}
	for choice := range choices {
		after := k
		if !slices.Contains(readOnlyCommands, command[0]) {
			after = maps.Clone(k)
		}
		reply := after.apply(command, choice)
		written := slices.DeleteFunc(slices.Clone(command[1:]), func(word string) bool { return slices.Equal(k[word], after[word]) })
		for _, rest := range after.outcomes(commands[1:]) {
			all = append(all, outcome{rest.keys, append([]string{reply}, rest.replies...), slices.Concat(written, rest.written)})
		}
	}
	return all
}

func list(words []string) string { return "[" + strings.Join(words, " ") + "]" }

func count(n int) string { return strconv.Itoa(n) }

func (k keyspace) store(key string, words []string) {
	k[key] = words
	if len(words) == 0 {
		delete(k, key)
	}
}

func (k keyspace) first(key string) string {
	if len(k[key]) == 0 {
		return "nil"
	}
	return k[key][0]
}

// take removes and returns the word at an index, or returns nil if the key does not exist.
func (k keyspace) take(key string, index int) string {
	words := k[key]
	if len(words) == 0 {
		return "nil"
	}
	k.store(key, slices.Concat(words[:index], words[index+1:]))
	return words[index]
}

func (k keyspace) takeLast(key string) string { return k.take(key, len(k[key])-1) }

// remove deletes the matching words and returns their number.
func (k keyspace) remove(key string, matches func(string) bool) int {
	before := len(k[key])
	k.store(key, slices.DeleteFunc(slices.Clone(k[key]), matches))
	return before - len(k[key])
}

func (k keyspace) addSorted(key, word string) {
	k[key] = slices.Sorted(slices.Values(append(slices.Clone(k[key]), word)))
}

func (k keyspace) apply(command []string, choice int) string {
	name, key, args := command[0], command[1], command[2:]
	switch name {
	case "PUBLISH":
		return anyReceivers
	case "DEL":
		return count(min(k.remove(key, func(string) bool { return true }), 1))
	case "GET", "SET", "SETNX", "GETSET", "GETDEL", "INCR", "MGET", "MSET":
		return k.applyToString(name, key, args)
	case "XADD", "XTRIM", "XDEL", "XLEN", "XRANGE":
		return k.applyToStream(name, key, args)
	case "XREAD":
		return k.readStream(command[len(command)-2], command[len(command)-1])
	case "HSET", "HGET", "HDEL", "HGETALL":
		return k.applyToHash(name, key, args)
	case "SADD", "SPOP", "SMEMBERS", "SCARD", "ZADD", "ZPOPMIN", "BZPOPMIN", "ZRANGE", "ZREMRANGEBYRANK":
		return k.applyToSet(name, key, args, choice)
	}
	return k.applyToList(name, key, args)
}

func (k keyspace) applyToString(name, key string, args []string) string {
	old := k.first(key)
	switch name {
	case "GET":
		return old
	case "MGET":
		return list([]string{old, k.first(args[0])})
	case "GETDEL":
		return k.take(key, 0)
	case "INCR":
		n, _ := strconv.Atoi(old) // nil counts as 0
		k[key] = []string{count(n + 1)}
		return count(n + 1)
	case "SETNX":
		if old != "nil" {
			return "0"
		}
		k[key] = args[:1]
		return "1"
	case "MSET":
		k[args[1]] = args[2:]
	}
	k[key] = args[:1]
	if name == "GETSET" {
		return old
	}
	return "OK"
}

func (k keyspace) applyToHash(name, key string, args []string) string {
	isField := func(word string) bool { return strings.HasPrefix(word, args[0]+"=") }
	switch name {
	case "HSET":
		replaced := k.remove(key, isField)
		k.addSorted(key, args[0]+"="+args[1])
		return count(1 - replaced)
	case "HDEL":
		return count(k.remove(key, isField))
	case "HGET":
		if i := slices.IndexFunc(k[key], isField); i >= 0 {
			return k[key][i][len(args[0])+1:]
		}
		return "nil"
	}
	return strings.ReplaceAll(list(k[key]), "=", " ")
}

// applyToSet relies on members being new, and on scores having one digit.
func (k keyspace) applyToSet(name, key string, args []string, choice int) string {
	switch name {
	case "SADD", "ZADD":
		k.addSorted(key, strings.Join(args, "="))
		return "1"
	case "SPOP":
		return k.take(key, choice)
	case "SCARD":
		return count(len(k[key]))
	case "SMEMBERS":
		return list(k[key])
	case "ZRANGE": // 0 -1
		var members []string
		for _, word := range k[key] {
			members = append(members, word[2:])
		}
		return list(members)
	case "ZREMRANGEBYRANK": // 0 1
		n := min(len(k[key]), 2)
		k.store(key, k[key][n:])
		return count(n)
	}
	score, member, found := strings.Cut(k.take(key, 0), "=")
	switch {
	case name == "BZPOPMIN" && found:
		return list([]string{key, member, score})
	case name == "BZPOPMIN":
		return "nil"
	case found:
		return list([]string{member, score})
	}
	return list(nil)
}

// clockID stands for the IDs that XADD takes from the clock. Their order shows as the order of the entries.
const clockID = "clock"

func (k keyspace) entries(key string) []string { return k[key][min(len(k[key]), 1):] }

func describeEntries(entries []string) string {
	var described []string
	for _, entry := range entries {
		words := strings.Fields(entry)
		described = append(described, list([]string{words[0], list(words[1:])}))
	}
	return list(described)
}

// trimStream keeps the last entries, and returns how many it has removed.
func (k keyspace) trimStream(key, maxLen string) int {
	kept, _ := strconv.Atoi(maxLen)
	removed := max(len(k.entries(key))-kept, 0)
	if removed > 0 {
		k[key] = slices.Concat(k[key][:1], k[key][1+removed:])
	}
	return removed
}

func (k keyspace) applyToStream(name, key string, args []string) string {
	switch name {
	case "XLEN":
		return count(len(k.entries(key)))
	case "XRANGE": // - +
		return describeEntries(k.entries(key))
	case "XTRIM": // MAXLEN n
		return count(k.trimStream(key, args[1]))
	case "XDEL":
		return count(k.remove(key, func(entry string) bool { return strings.HasPrefix(entry, args[0]+" ") }))
	}
	added, _ := strconv.Atoi(k.first(key)) // nil counts as 0
	id, fields := clockID, args[len(args)-2:]
	if args[0] == "1-*" {
		id = fmt.Sprint("1-", added)
	}
	k[key] = slices.Concat([]string{count(added + 1)}, k.entries(key), []string{id + " " + strings.Join(fields, " ")})
	if args[0] == "MAXLEN" {
		k.trimStream(key, args[1])
	}
	return id
}

// readStream relies on after being 0 or having a sequence of one digit.
func (k keyspace) readStream(key, after string) string {
	newer := slices.DeleteFunc(slices.Clone(k.entries(key)), func(entry string) bool {
		id := strings.Fields(entry)[0]
		return len(id) == len(after) && id <= after
	})
	if len(newer) == 0 {
		return "nil"
	}
	return list([]string{list([]string{key, describeEntries(newer)})})
}

func (k keyspace) applyToList(name, key string, args []string) string {
	switch name {
	case "LPUSH":
		k[key] = slices.Concat(args, k[key])
		return count(len(k[key]))
	case "RPUSH":
		k[key] = slices.Concat(k[key], args)
		return count(len(k[key]))
	case "LLEN":
		return count(len(k[key]))
	case "LPOP":
		return k.take(key, 0)
	case "RPOP":
		return k.takeLast(key)
	case "LRANGE": // 0 -1
		return list(k[key])
	case "LTRIM": // 0 1
		k.store(key, k[key][:min(len(k[key]), 2)])
		return "OK"
	case "LMOVE", "BLMOVE": // RIGHT LEFT
		moved := k.takeLast(key)
		if moved != "nil" {
			k[args[0]] = slices.Concat([]string{moved}, k[args[0]])
		}
		return moved
	case "BRPOP": // of two keys
		for _, source := range []string{key, args[0]} {
			if len(k[source]) > 0 {
				return list([]string{source, k.takeLast(source)})
			}
		}
		return "nil"
	}
	panic(fmt.Sprint("the model has no command ", name))
}
