//go:build linux

package compare

import (
	"fmt"
	"math/rand/v2"
	"strings"
)

func redisCommandFamilies(r *rand.Rand) []family {
	return []family{
		{name: "strings", shapes: withClients(redisStringShapes()...)},
		{name: "collections", shapes: withClients(redisCollectionShapes()...)},
		{name: "random", shapes: withClients(redisRandomShapes(r)...)},
		{name: "tokens", shapes: withClients(redisStringShapes()[:3]...), flags: []string{"--auth"}},
	}
}

func redisStringShapes() (shapes []shape) {
	shapes = []shape{
		{name: "INCR of a shared key", call: steps("INCR @total"), unordered: true},
	}
	for _, size := range valueSizes {
		value := fmt.Sprint("#", size)
		shapes = append(shapes,
			shape{name: fmt.Sprintf("GET of %d bytes", size), setup: steps("SET @$c " + value), call: steps("GET @$c")},
			shape{name: fmt.Sprintf("SET of %d bytes", size), call: steps("SET @$c.$n " + value), check: steps("GET @0.0")},
		)
	}
	stored := steps("MSET " + repeated(100, "@k$i #64", " "))
	return append(shapes,
		shape{name: "pipeline of 100 GETs", shared: stored, call: steps(repeated(100, "GET @k$i", "\n"))},
		shape{name: "pipeline of 100 SETs", call: steps(repeated(100, "SET @$c.$i #64", "\n")), check: steps("GET @0.99")},
		shape{name: "MGET of 100 keys", shared: stored, call: steps("MGET " + repeated(100, "@k$i", " "))},
		shape{name: "MSET of 100 keys", call: steps("MSET " + repeated(100, "@$c.$i #64", " ")), check: steps("GET @0.99")},
		shape{name: "KEYS of 100 keys", shared: stored, call: steps("KEYS @k*")},
		shape{name: "lock", call: steps("SET @$c #16 NX PX 60000", "PEXPIRE @$c 90000", "DEL @$c")},
		shape{name: "errors", setup: steps("RPUSH @$c a"), call: steps("! INCR @$c", "! SET @$c", "! NOSUCHCOMMAND", "! EXEC")},
		shape{name: "DC.BATCH", call: steps(anyAnswer + "DC.BATCH ID @$c.$n ADD @total n 1 PUT @$c $n #64"), check: steps("HGET @total n")},
	)
}

func redisCollectionShapes() (shapes []shape) {
	for _, kind := range []struct {
		name    string
		fill    string // the command, which elements follow
		element string
		change  []string
		read    string
	}{
		{"hash", "HSET", "f$i #16", steps("HSET @$c new$n #16", "HDEL @$c new$n"), "HGETALL @$c"},
		{"list", "RPUSH", "e$i#16", steps("RPUSH @$c #16", "LPOP @$c"), "LRANGE @$c 0 99"},
		{"set", "SADD", "m$i#16", steps("SADD @$c new$n", "SREM @$c new$n"), "SISMEMBER @$c m0#16"},
		{"sorted set", "ZADD", "$i m$i#16", steps("ZADD @$c $n new$n", "ZPOPMIN @$c"), "ZRANGE @$c 0 99 WITHSCORES"},
	} {
		for _, elements := range []int{5, 300} {
			name := fmt.Sprintf("a %s of %d", kind.name, elements)
			setup := steps(kind.fill + " @$c " + repeated(elements, kind.element, " "))
			shapes = append(shapes,
				shape{name: "change of " + name, setup: setup, call: kind.change, check: steps(kind.read)},
				shape{name: "read of " + name, setup: setup, call: steps(kind.read)},
			)
		}
	}
	return append(shapes,
		shape{name: "shared queue", call: steps(anyAnswer+"LPUSH @jobs $c.$n", "RPOP @jobs"), unordered: true},
		shape{name: "blocking pop", call: steps("other BRPOP @$c 20\nLPUSH @$c #16")},
		shape{name: "capped stream", call: steps("XADD @$c MAXLEN 300 $n-1 field #64"), check: steps("XRANGE @0 - +")},
		shape{
			name:  "read of a stream of 300",
			setup: steps(repeated(300, "XADD @$c $i-1 field #16", "\n")),
			call:  steps("XREAD COUNT 100 STREAMS @$c 100-1"),
		},
	)
}

// wrapper is a way to send commands together.
type wrapper struct {
	name string
	wrap func(commands ...string) string
}

func pipeline(commands ...string) string { return strings.Join(commands, "\n") }

func multi(commands ...string) string { return "MULTI\n" + pipeline(commands...) + "\nEXEC" }

// script declares the first argument of each command as a key.
func script(commands ...string) string { return scriptWith(len(commands), commands) }

// undeclaredScript declares only the key of the first command.
func undeclaredScript(commands ...string) string { return scriptWith(1, commands) }

func scriptWith(declared int, commands []string) string {
	var calls, keys, args []string
	for i, command := range commands {
		words := arguments(command)
		if i < declared && words[0] != "PUBLISH" {
			keys = append(keys, words[1])
		}
		calls = append(calls, fmt.Sprintf("redis.call(unpack(ARGV, %d, %d))", len(args)+1, len(args)+len(words)))
		args = append(args, words...)
	}
	return fmt.Sprintf("EVAL 'return {%s}' %d %s %s", strings.Join(calls, ", "), len(keys), strings.Join(keys, " "), strings.Join(args, " "))
}

// redisRandomShapes returns other sequences of commands for each seed.
func redisRandomShapes(r *rand.Rand) (shapes []shape) {
	templates := []string{
		"SET @s$c #60", "GET @s$c", "GETDEL @s$c", "SETNX @s$c #8", "STRLEN @s$c", "GETRANGE @s$c 2 9", "INCRBY @n$c $n", "INCRBYFLOAT @f$c 0.1",
		"HSET @h$c f$n #8", "HINCRBY @h$c n 2", "HMGET @h$c n f0", "HDEL @h$c n", "DEL @h$c", "TYPE @h$c", "EXISTS @s$c @l$c", "PERSIST @s$c",
		"LPUSH @l$c #60", "RPOP @l$c", "LTRIM @l$c 0 9", "LINDEX @l$c 0", "LMOVE @l$c @m$c RIGHT LEFT", "EXPIRE @l$c 3600",
		"SADD @t$c $n", "SCARD @t$c", "SREM @t$c 1", "ZADD @z$c $n m$n", "ZINCRBY @z$c 1.5 m0", "ZRANGEBYSCORE @z$c 0 5", "ZREMRANGEBYRANK @z$c 9 -1",
	}
	for _, w := range []wrapper{{"pipeline", pipeline}, {"MULTI", multi}, {"script", script}} {
		for _, length := range []int{3, 8, 20} {
			commands := make([]string, length)
			for i := range commands {
				commands[i] = templates[r.IntN(len(templates))]
			}
			shapes = append(shapes, shape{name: fmt.Sprintf("%s of %d commands", w.name, length), call: steps(w.wrap(commands...))})
		}
	}
	return shapes
}

func redisTransactionFamilies() []family {
	return []family{{name: "transactions", shapes: redisTransactionShapes("")}}
}

func redisPublishingFamilies() []family {
	return []family{{name: "publishing", shapes: redisTransactionShapes("PUBLISH @news #64")}}
}

// redisTransactionShapes returns transactions that store an order, use a common key in some way, and may end with a command.
func redisTransactionShapes(last string) (shapes []shape) {
	for _, w := range []wrapper{{"MULTI", multi}, {"script", script}, {"script with undeclared keys", undeclaredScript}} {
		for _, sharing := range [][2]string{
			{"own keys", "INCR @orders$c"},
			{"a common GET", "GET @rate"},
			{"own fields of a common hash", "HGET @limits $c"},
			{"a common SET", "SET @newest x"},
			{"a common counter", "INCR @total"},
		} {
			commands := steps("SET @order$c.$n #64", sharing[1])
			if last != "" {
				commands = append(commands, last)
			}
			s := shape{
				name:      w.name + ", " + sharing[0],
				shared:    steps("SET @rate 7", "HSET @limits 0 100"),
				call:      steps(w.wrap(commands...)),
				check:     steps("MGET @order0.0 @newest @total"),
				unordered: true,
			}
			shapes = append(shapes, s.with(few), s.with(2*many))
		}
	}
	return shapes
}

func redisWatchFamilies() []family {
	return []family{
		{name: "watch", shapes: redisWatchShapes()},
		{name: "long watch", shapes: redisLongWatchShapes(), flags: []string{"--shards=2"}}, // so that few writes make a long history
	}
}

func redisWatchShapes() []shape {
	order := "SET @order$c.$n #64"
	shapes := withClients(
		shape{name: "own key", call: steps("WATCH @$c", "GET @$c", multi("SET @$c $n"))},
		shape{name: "new key", call: steps("WATCH @$c.$n", multi("SET @$c.$n #16"))},
		shape{name: "hash of 100 fields", setup: steps("HSET @$c " + repeated(100, "f$i #16", " ")), call: steps("WATCH @$c", multi("HSET @$c f0 $n"))},
		shape{name: "only reading", call: steps("WATCH @$c", multi("GET @$c"))},
		shape{name: "UNWATCH", call: steps("WATCH @$c", "UNWATCH")},
		shape{name: "changed key", call: steps("WATCH @$c", "other SET @$c $n", multi(order))},
		shape{name: "key that comes and goes", call: steps("WATCH @$c", "other SET @$c x", "other DEL @$c", multi(order))},
		shape{name: "20 keys", call: steps("WATCH "+repeated(20, "@$c.$i", " "), multi(order))},
		shape{name: "SET of a key that was watched", setup: steps("WATCH @$c", "UNWATCH"), call: steps("SET @$c #64")},
	)
	for _, s := range []shape{
		{name: "common key", call: steps("WATCH @rate", multi(order))},
		{name: "common key and PUBLISH", call: steps("WATCH @rate", multi(order, "PUBLISH @news #64"))},
		{name: "common key, only reading, and PUBLISH", call: steps("WATCH @rate", multi("GET @rate", "PUBLISH @news #64"))},
	} {
		shapes = append(shapes, s.with(few), s.with(2*many))
	}
	return append(shapes, shape{name: "500 keys", call: steps("WATCH "+repeated(500, "@$c.$i", " "), multi(order))}.with(1))
}

// redisLongWatchShapes measures EXEC after many writes to keys that are similar to the watched ones.
func redisLongWatchShapes() (shapes []shape) {
	for _, keys := range []int{200, 1000} {
		for _, command := range []string{"SET @order$c x", "GET @order$c"} {
			shapes = append(shapes, shape{
				name:  fmt.Sprintf("EXEC of a %s with %d keys after 5000 writes", command[:3], keys),
				setup: steps("WATCH "+repeated(keys, "@job$i", " "), "other MSET "+repeated(5000, "@job$i.log x", " ")),
				call:  steps(multi(command)),
				once:  true,
			}.with(1))
		}
	}
	return shapes
}

func redisConnectionFamilies() []family {
	var crowds []shape
	for _, clients := range []int{1000, 2000, 3000, 3500} {
		crowds = append(crowds, shape{name: "PING", call: steps("PING"), nearLimit: clients > 2000}.with(clients))
	}
	publishers := shape{
		name:      "MULTI with a common SET and PUBLISH",
		call:      steps(multi("SET @order$c.$n #64", "SET @newest x", "PUBLISH @news #64")),
		nearLimit: true,
	}
	return []family{
		{name: "messages", shapes: redisMessageShapes()},
		{name: "4096 descriptors", shapes: crowds, descriptors: 4096},
		{name: "crowd", shapes: []shape{publishers.with(2000)}},
	}
}

// The number of receivers lags behind the subscriptions on other servers, so the reply of PUBLISH varies.
func redisMessageShapes() []shape {
	subscribed := steps("other SUBSCRIBE @$c")
	shapes := []shape{
		{name: "PUBLISH to nobody", call: steps("PUBLISH @news #64")},
		{name: "pattern", setup: steps("other PSUBSCRIBE @$c.*"), call: steps("~ PUBLISH @$c.$n #64\nother RECEIVE")},
		{name: "pipeline of 50 messages", setup: subscribed, call: steps(repeated(50, "~ PUBLISH @$c $i", "\n"), repeated(50, "other RECEIVE", "\n"))},
		{name: "SUBSCRIBE and UNSUBSCRIBE", call: steps("SUBSCRIBE @$c", "UNSUBSCRIBE @$c")},
		{name: "pipelines of 50 subscriptions", call: steps(repeated(50, "SUBSCRIBE @$c.$i", "\n"), repeated(50, "UNSUBSCRIBE @$c.$i", "\n"))},
	}
	for _, size := range valueSizes {
		publish := fmt.Sprint("~ PUBLISH @$c #", size)
		shapes = append(shapes, shape{name: fmt.Sprintf("message of %d bytes", size), setup: subscribed, call: steps(publish + "\nother RECEIVE")})
	}
	everyone := shape{
		name:      "message to everyone",
		setup:     steps("other SUBSCRIBE @news"),
		call:      steps("~ PUBLISH @news $c.$n", repeated(many, "other RECEIVE", "\n")),
		unordered: true,
	}
	return append(withClients(shapes...), everyone.with(many).onAllNodes())
}
