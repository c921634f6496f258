package script

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

func redisFunctions() map[string]native {
	return map[string]native{
		"call":               func(m *machine, args arguments) { command(m, args, true) },
		"pcall":              func(m *machine, args arguments) { command(m, args, false) },
		"error_reply":        replyFunction(errorReply),
		"status_reply":       replyFunction(func(m *machine, text string) *table { return m.tagged("ok", text) }),
		"sha1hex":            sha1Hex,
		"log":                logMessage,
		"replicate_commands": func(m *machine, _ arguments) { m.push(true) },
	}
}

func redisConstants() map[string]value {
	return map[string]value{
		"LOG_DEBUG": 0.0, "LOG_VERBOSE": 1.0, "LOG_NOTICE": 2.0, "LOG_WARNING": 3.0,
		"REPL_NONE": 0.0, "REPL_AOF": 1.0, "REPL_SLAVE": 2.0, "REPL_REPLICA": 2.0, "REPL_ALL": 3.0,
		"REDIS_VERSION": "7.2.0", "REDIS_VERSION_NUM": float64(0x070200),
	}
}

// replyFunction returns a function of one string. As in Redis, it returns its error and does not raise it.
func replyFunction(build func(m *machine, text string) *table) native {
	return func(m *machine, args arguments) {
		if text, ok := args.get(1).(string); ok && args.count() == 1 {
			m.push(build(m, text))
		} else {
			m.push(m.tagged("err", "ERR wrong number or type of arguments"))
		}
	}
}

func errorReply(m *machine, text string) *table {
	code, message, found := strings.Cut(strings.TrimPrefix(beforeNUL(text), "-"), " ")
	if !found {
		code, message = "ERR", code
	}
	return m.tagged("err", m.join(code, " ", strings.Trim(message, "\r\n")))
}

func sha1Hex(m *machine, args arguments) {
	if args.count() != 1 {
		m.raise(m.tagged("err", "ERR wrong number of arguments"))
	}
	s, _ := asString(args.get(1)) // Redis takes any other type as empty
	m.charge(len(s) + objectBytes)
	m.push(Digest([]byte(s)))
}

func logMessage(m *machine, args arguments) {
	const maxLogged = 1024 // also the charge, which bounds the lines of a run
	level, isNumber := asNumber(args.get(1))
	switch {
	case args.count() < 2:
		m.raise(m.tagged("err", "ERR redis.log() requires two arguments or more."))
	case !isNumber:
		m.raise(m.tagged("err", "ERR First argument must be a number (log level)."))
	case level <= -1 || level >= 4 || math.IsNaN(level):
		m.raise(m.tagged("err", "ERR Invalid debug level."))
	}
	m.charge(maxLogged)
	m.engine.Logger.Debug("redis.log", "message", fmt.Sprintf("%.*s", maxLogged, describe(args.required(2))))
}

// command implements redis.call, which raises an error reply, and redis.pcall, which returns it.
func command(m *machine, args arguments, raise bool) {
	words, reply := m.commandWords(args.values)
	if words != nil {
		var err error
		before := time.Since(m.began)
		reply, err = m.host.Call(words)
		m.waited += time.Since(m.began) - before
		if err != nil {
			m.abort(err)
		}
	}
	result := m.fromReply(&reply)
	if raise && reply.IsError() {
		m.raise(result)
	}
	m.push(result)
}

// commandWords converts the arguments of redis.call, or returns nil and an error reply.
func (m *machine) commandWords(args []value) ([][]byte, proto.Value) {
	if len(args) == 0 {
		return nil, proto.Error("ERR Please specify at least one argument for this redis lib call")
	}
	m.charge(len(args) * slotBytes)
	words := make([][]byte, len(args))
	for i, arg := range args {
		switch arg := arg.(type) {
		case string:
			m.charge(len(arg))
			words[i] = []byte(arg)
		case float64:
			words[i] = []byte(formatExact(arg))
		default:
			return nil, proto.Error("ERR Lua redis lib command arguments must be strings or integers")
		}
	}
	return words, proto.Value{}
}
