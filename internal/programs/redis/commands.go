package redis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// arguments are the words of a command, starting with its name. They point into the connection's
// input buffer, so anything that outlives the command must be copied.
type arguments = [][]byte

// command is an entry of the command table. Exactly one of run and local is set.
type command struct {
	name  string
	arity int // number of words; -n means at least n
	flags flags
	keys  keySpec
	// findKeys replaces keys if their positions depend on the arguments. See keysIn.
	findKeys func(args arguments) keySpec
	// awaits is the type that a blocking command waits for, and otherwise 0.
	awaits collection.Kind
	// run executes a data command, with primaries in place of its keys. It may be called again after a conflict.
	run func(t *txn, args arguments) proto.Value
	// local executes a command that concerns the connection or calls the cache by itself.
	local func(c *conn, args arguments) proto.Value

	stats *commandStats
}

type flags uint16

const (
	reads         flags = 1 << iota // usually reads one item or one range, so it starts without a transaction when alone
	readsMany                       // needs a View
	writes                          // needs an Update
	splits                          // alone and over a limit, it is applied in parts
	trims                           // alone and over a limit, it removes its elements in parts
	noScript                        // a data command that scripts may not call
	noMulti                         // refused inside MULTI
	controls                        // executed, not queued, inside MULTI
	anonymous                       // allowed before AUTH
	subscribed                      // allowed on a subscribed RESP2 connection
	replies                         // sends its own replies
	alone                           // may take long, so it shares no transaction with its pipeline
	usesDatabase                    // a local command that reads or writes keys
	onCollections                   // reaches its keys through txn.open
	onHash                          // its key must not be a collection
)

func (c *command) is(f flags) bool { return c.flags&f != 0 }

func (c *command) changes() bool { return c.is(writes) || c.name == "publish" }

func (c *command) needsDatabase() bool { return c.is(reads | readsMany | writes | usesDatabase) }

// keySpec gives the positions of a command's keys, as COMMAND reports them.
type keySpec struct{ first, last, step int }

// keysIn returns the indexes of the keys in args. first is 0 if there are none.
func (c *command) keysIn(args arguments) keySpec {
	if c.findKeys != nil {
		return c.findKeys(args)
	}
	at := c.keys
	if at.last < 0 {
		at.last += len(args)
	}
	return at
}

// commandTables returns the commands of the data port and of the Sentinel port.
func commandTables() (data, sentinel map[string]*command) {
	data, sentinel = map[string]*command{}, map[string]*command{}
	for _, c := range slices.Concat(stringCommands(), bitmapCommands(), hashCommands(), collectionCommands(), keyCommands(), otherCommands(), sharedCommands()) {
		c.stats = new(commandStats)
		data[c.name] = &c
	}
	for _, c := range append(sharedCommands(), command{name: "sentinel", arity: -2, local: (*conn).sentinel},
		command{name: "ping", arity: -1, flags: subscribed, local: (*conn).ping}) {
		c.stats = new(commandStats)
		if data[c.name] != nil {
			c.stats = data[c.name].stats
		}
		sentinel[c.name] = &c
	}
	return data, sentinel
}

func stringCommands() []command {
	key, pairs := keySpec{1, 1, 1}, keySpec{1, -1, 2}
	return []command{
		{name: "get", arity: 2, flags: reads, keys: key, run: get},
		{name: "mget", arity: -2, flags: readsMany | splits, keys: keySpec{1, -1, 1}, run: mget},
		{name: "strlen", arity: 2, flags: reads, keys: key, run: strlen},
		{name: "getrange", arity: 4, flags: reads, keys: key, run: getRange},
		{name: "set", arity: -3, flags: writes, keys: key, run: set},
		{name: "setnx", arity: 3, flags: writes, keys: key, run: msetNX},
		{name: "setex", arity: 4, flags: writes, keys: key, run: setEx("ex")},
		{name: "psetex", arity: 4, flags: writes, keys: key, run: setEx("px")},
		{name: "getset", arity: 3, flags: writes, keys: key, run: getSet},
		{name: "getdel", arity: 2, flags: writes, keys: key, run: getDel},
		{name: "getex", arity: -2, flags: writes, keys: key, run: getEx},
		{name: "mset", arity: -3, flags: writes, keys: pairs, run: mset},
		{name: "msetnx", arity: -3, flags: writes, keys: pairs, run: msetNX},
		{name: "append", arity: 3, flags: writes, keys: key, run: appendString},
		{name: "incr", arity: 2, flags: writes, keys: key, run: incr},
		{name: "decr", arity: 2, flags: writes, keys: key, run: incr},
		{name: "incrby", arity: 3, flags: writes, keys: key, run: incr},
		{name: "decrby", arity: 3, flags: writes, keys: key, run: incr},
		{name: "incrbyfloat", arity: 3, flags: writes, keys: key, run: incrByFloat},
	}
}

func hashCommands() []command {
	key := keySpec{1, 1, 1}
	commands := []command{
		{name: "hget", arity: 3, flags: reads, keys: key, run: hget},
		{name: "hmget", arity: -3, flags: readsMany, keys: key, run: hmget},
		{name: "hgetall", arity: 2, flags: reads, keys: key, run: hlist(true, true)},
		{name: "hkeys", arity: 2, flags: reads, keys: key, run: hlist(true, false)},
		{name: "hvals", arity: 2, flags: reads, keys: key, run: hlist(false, true)},
		{name: "hexists", arity: 3, flags: reads, keys: key, run: hexists},
		{name: "hlen", arity: 2, flags: reads, keys: key, run: hlen},
		{name: "hstrlen", arity: 3, flags: reads, keys: key, run: hstrlen},
		{name: "hscan", arity: -3, flags: reads, keys: key, run: hscan},
		{name: "hset", arity: -4, flags: writes, keys: key, run: hset},
		{name: "hmset", arity: -4, flags: writes, keys: key, run: hmset},
		{name: "hsetnx", arity: 4, flags: writes, keys: key, run: hsetNX},
		{name: "hdel", arity: -3, flags: writes, keys: key, run: hdel},
		{name: "hincrby", arity: 4, flags: writes, keys: key, run: hincrBy},
		{name: "hincrbyfloat", arity: 4, flags: writes, keys: key, run: hincrByFloat},
	}
	for i := range commands {
		commands[i].flags |= onHash
	}
	return commands
}

func keyCommands() []command {
	key, two, all := keySpec{1, 1, 1}, keySpec{1, 2, 1}, keySpec{1, -1, 1}
	return []command{
		{name: "del", arity: -2, flags: writes | splits, keys: all, run: del},
		{name: "unlink", arity: -2, flags: writes | splits, keys: all, run: del},
		{name: "exists", arity: -2, flags: readsMany | splits, keys: all, run: exists},
		{name: "type", arity: 2, flags: readsMany, keys: key, run: keyType},
		{name: "expire", arity: -3, flags: writes, keys: key, run: expire("ex")},
		{name: "pexpire", arity: -3, flags: writes, keys: key, run: expire("px")},
		{name: "expireat", arity: -3, flags: writes, keys: key, run: expire("exat")},
		{name: "pexpireat", arity: -3, flags: writes, keys: key, run: expire("pxat")},
		{name: "ttl", arity: 2, flags: reads, keys: key, run: ttl(time.Second, false)},
		{name: "pttl", arity: 2, flags: reads, keys: key, run: ttl(time.Millisecond, false)},
		{name: "expiretime", arity: 2, flags: reads, keys: key, run: ttl(time.Second, true)},
		{name: "pexpiretime", arity: 2, flags: reads, keys: key, run: ttl(time.Millisecond, true)},
		{name: "persist", arity: 2, flags: writes, keys: key, run: persist},
		{name: "rename", arity: 3, flags: writes, keys: two, run: rename(true)},
		{name: "renamenx", arity: 3, flags: writes, keys: two, run: rename(false)},
		{name: "memory", arity: -2, flags: readsMany, findKeys: memoryKeys, run: memoryCommand},
		{name: "keys", arity: 2, flags: reads | alone, run: keys},
		{name: "scan", arity: -2, flags: reads, run: scan},
		{name: "dbsize", arity: 1, flags: reads | alone, run: dbSize},
		{name: "flushdb", arity: -1, flags: noMulti | usesDatabase, local: (*conn).flushDatabases},
		{name: "flushall", arity: -1, flags: noMulti | usesDatabase, local: (*conn).flushDatabases},
	}
}

func otherCommands() []command {
	return []command{
		{name: "multi", arity: 1, flags: controls, local: (*conn).beginMulti},
		{name: "exec", arity: 1, flags: controls | replies, local: (*conn).exec},
		{name: "discard", arity: 1, flags: controls, local: (*conn).discard},
		{name: "watch", arity: -2, flags: controls, keys: keySpec{1, -1, 1}, local: (*conn).watch},
		{name: "unwatch", arity: 1, local: (*conn).unwatch},
		{name: "eval", arity: -3, flags: writes | noScript, run: eval(false, false)},
		{name: "evalsha", arity: -3, flags: writes | noScript, run: eval(true, false)},
		{name: "eval_ro", arity: -3, flags: readsMany | noScript, run: eval(false, true)},
		{name: "evalsha_ro", arity: -3, flags: readsMany | noScript, run: eval(true, true)},
		{name: "script", arity: -2, flags: noScript | alone, run: scriptCommand},
		{name: "publish", arity: 3, run: publish},
		{name: "pubsub", arity: -2, run: pubsubCommand},
		{name: "ping", arity: -1, flags: subscribed, run: ping},
		{name: "echo", arity: 2, run: func(_ *txn, args arguments) proto.Value { return proto.Bulk(args[1]) }},
		{name: "time", arity: 1, run: serverTime},
		{name: "select", arity: 2, run: selectDB},
		{name: "wait", arity: 3, local: (*conn).wait},
		{name: "config", arity: -2, local: (*conn).config},
		{name: "dc.get", arity: 3, flags: noMulti | usesDatabase, local: (*conn).dcGet},
		{name: "dc.mget", arity: -3, flags: noMulti | usesDatabase, local: (*conn).dcMGet},
		{name: "dc.put", arity: -4, flags: noMulti | usesDatabase, local: (*conn).dcPut},
		{name: "dc.del", arity: -3, flags: noMulti | usesDatabase, local: (*conn).dcDel},
		{name: "dc.scan", arity: -5, flags: noMulti | usesDatabase, local: (*conn).dcScan},
		{name: "dc.batch", arity: -4, flags: noMulti | usesDatabase, local: (*conn).dcBatch},
		{name: "dc.outcome", arity: 2, flags: noMulti, local: (*conn).dcOutcome},
	}
}

// sharedCommands are served on both ports.
func sharedCommands() []command {
	const subscription = noMulti | subscribed | replies
	return []command{
		{name: "auth", arity: -2, flags: noMulti | anonymous | subscribed, local: (*conn).auth},
		{name: "hello", arity: -1, flags: noMulti | anonymous, local: (*conn).hello},
		{name: "quit", arity: -1, flags: controls | anonymous | subscribed | replies, local: (*conn).quitCommand},
		{name: "reset", arity: 1, flags: controls | anonymous | subscribed, local: (*conn).reset},
		{name: "client", arity: -2, local: (*conn).client},
		{name: "command", arity: -1, local: (*conn).commandInfo},
		{name: "info", arity: -1, local: (*conn).info},
		{name: "role", arity: 1, local: (*conn).role},
		{name: "subscribe", arity: -2, flags: subscription, local: subscribe(false)},
		{name: "psubscribe", arity: -2, flags: subscription, local: subscribe(true)},
		{name: "unsubscribe", arity: -1, flags: subscription, local: unsubscribe(false)},
		{name: "punsubscribe", arity: -1, flags: subscription, local: unsubscribe(true)},
	}
}

// lookup returns the command with this name in any case, or nil.
func lookup(table map[string]*command, name []byte) *command {
	var lower [16]byte
	if len(name) > len(lower) {
		return nil
	}
	for i, c := range name {
		if c-'A' < 26 {
			c += 'a' - 'A'
		}
		lower[i] = c
	}
	return table[string(lower[:len(name)])]
}

// keyword returns an option or a subcommand in lowercase. Anything longer than a keyword is truncated.
func keyword(arg []byte) string { return strings.ToLower(string(arg[:min(len(arg), 32)])) }

func (c *command) accepts(args arguments) bool {
	return len(args) == c.arity || c.arity < 0 && len(args) >= -c.arity
}

func unknownCommand(args arguments) proto.Value {
	if needsGroups(args) {
		return proto.Errorf("ERR unknown command '%s': %s", args[0], errNoGroups)
	}
	const shown = 128
	var list []byte
	for _, arg := range args[1:] {
		if len(list) >= shown {
			break
		}
		list = fmt.Appendf(list, "'%s' ", arg[:min(len(arg), shown-len(list))])
	}
	return proto.Errorf("ERR unknown command '%s', with args beginning with: %s", args[0][:min(len(args[0]), shown)], list)
}

func (c *conn) table() map[string]*command {
	if c.port == sentinelPort {
		return c.s.sentinel
	}
	return c.s.commands
}

// commandInfo implements COMMAND.
func (c *conn) commandInfo(args arguments) proto.Value {
	table, sub := c.table(), "info"
	if len(args) > 1 {
		sub = keyword(args[1])
	}
	var list []proto.Value
	switch {
	case sub == "count" && len(args) == 2:
		return proto.Int(len(table))
	case sub == "count":
		return wrongArity("command|count")
	case sub != "info":
		return unknownSubcommand(args)
	case len(args) > 2+len(table):
		return proto.Error("ERR too many command names")
	case len(args) > 2:
		for _, name := range args[2:] {
			list = append(list, lookup(table, name).describe())
		}
	default:
		for _, name := range slices.Sorted(maps.Keys(table)) {
			list = append(list, table[name].describe())
		}
	}
	return proto.Array(list...)
}

func (c *command) describe() proto.Value {
	if c == nil {
		return proto.Null()
	}
	var traits []proto.Value
	if c.is(writes) {
		traits = append(traits, proto.Status("write"))
	} else if c.is(reads | readsMany) {
		traits = append(traits, proto.Status("readonly"))
	}
	if c.findKeys != nil {
		traits = append(traits, proto.Status("movablekeys"))
	}
	none := proto.Array() // ACL categories, tips, key specifications and subcommands
	return proto.Array(proto.String(c.name), proto.Int(c.arity), proto.Array(traits...),
		proto.Int(c.keys.first), proto.Int(c.keys.last), proto.Int(c.keys.step), none, none, none, none)
}
