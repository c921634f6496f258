package redis

import (
	"crypto/sha256"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// redisVersion is the Redis release whose behavior the commands follow.
const redisVersion = "7.2.0"

func (c *conn) auth(args arguments) proto.Value {
	switch {
	case len(args) > 3:
		return proto.Error(errSyntax)
	case len(args) == 2 && !c.s.opts.Auth && c.port == dataPort:
		return proto.Error("ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?")
	}
	return c.logIn(string(args[len(args)-1]))
}

// logIn authenticates with a token. After a failure the connection keeps its earlier session, as in Redis.
// The Sentinel port accepts any token unchecked, since it must work when tokens cannot be verified.
func (c *conn) logIn(token string) proto.Value {
	if !c.s.opts.Auth || c.port == sentinelPort {
		return proto.OK()
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	session, err := c.s.authenticateToken(ctx, token, c.source())
	if errors.Is(err, cache.ErrUnauthenticated) {
		return proto.Error("WRONGPASS invalid username-password pair or user is disabled.")
	} else if err != nil {
		return c.s.errorReply(err)
	}
	c.useSession(session, "token "+token)
	return proto.OK()
}

// useSession makes the connection act for the holder of a credential.
func (c *conn) useSession(session *cache.Session, credential string) {
	digest := sha256.Sum256([]byte(credential)) // short, because commands on hot keys compare it
	c.store, c.session, c.in.Limit = session, session, maxRequestBytes
	c.identity, c.caller = rolesOf(session), string(digest[:])
	if c.s.opts.Audit {
		c.caller += " " + c.source()
	}
	if len(c.topics) > 0 { // the subscriptions continue under the new token
		h := c.hub()
		h.mu.Lock()
		defer h.mu.Unlock()
		for t := range c.topics {
			subscribers := h.table(t)[t.name]
			subscribers[c.outbox] = subscriber{session, subscribers[c.outbox].since}
		}
	}
}

func (c *conn) setProtocol(resp3 bool) {
	if c.resp3 = resp3; c.outbox != nil {
		c.outbox.resp3.Store(resp3)
	}
}

func (c *conn) hello(args arguments) proto.Value {
	version, ok := int64(2), true
	if len(args) > 1 {
		version, ok = proto.ParseInt(args[1])
	} else if c.resp3 {
		version = 3
	}
	if !ok {
		return proto.Error("ERR Protocol version is not an integer or out of range")
	} else if version != 2 && version != 3 {
		return proto.Error("NOPROTO unsupported protocol version")
	}
	name := []byte(c.name)
	for i := 2; i < len(args); i++ {
		switch word := keyword(args[i]); {
		case word == "auth" && i+2 < len(args):
			i += 2
			if reply := c.logIn(string(args[i])); reply.IsError() {
				return reply
			}
		case word == "setname" && i+1 < len(args):
			i++
			name = args[i]
		default:
			return proto.Errorf("ERR Syntax error in HELLO option '%.128s'", args[i])
		}
	}
	if c.store == nil {
		return proto.Error("NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> <pass> " +
			"option can be used to authenticate the client and select the RESP protocol version at the same time")
	}
	if reply := c.setName(name); reply.IsError() {
		return reply
	}
	c.setProtocol(version == 3)
	fields := append(proto.Strings("server", "redis", "version", redisVersion, "proto"), proto.Int(version), proto.String("id"), proto.Int(c.id))
	return proto.Map(append(append(fields, proto.Strings("mode", c.port.mode(), "role", c.s.roleName("replica"), "modules")...), proto.Array())...)
}

func (c *conn) setName(name []byte) proto.Value {
	const maxName = 1024
	if len(name) > maxName {
		return proto.Errorf("ERR a client name can have at most %d bytes", maxName)
	}
	if slices.ContainsFunc(name, func(b byte) bool { return b <= ' ' || b > '~' }) {
		return proto.Error("ERR Client names cannot contain spaces, newlines or special characters.")
	}
	c.name = string(name)
	return proto.OK()
}

func (c *conn) client(args arguments) proto.Value {
	sub := keyword(args[1])
	switch arity, known := map[string]int{"id": 2, "info": 2, "getname": 2, "setname": 3, "setinfo": 4}[sub]; {
	case sub == "list" && c.port == dataPort: // the Sentinel port needs no token
		return c.clientList(args)
	case !known:
		return unknownSubcommand(args)
	case len(args) != arity:
		return wrongArity("client|" + sub)
	case sub == "id":
		return proto.Int(c.id)
	case sub == "info":
		c.updateListing()
		return proto.Value{Kind: proto.KindVerbatim, Text: c.describe(c.listing.Load())}
	case sub == "setname":
		return c.setName(args[2])
	case sub == "setinfo" && keyword(args[2]) != "lib-name" && keyword(args[2]) != "lib-ver":
		return proto.Errorf("ERR Unrecognized option '%.128s'", args[2])
	case sub == "setinfo": // CLIENT LIST does not show it
		return proto.OK()
	case c.name == "":
		return proto.Null()
	}
	return proto.String(c.name)
}

func (c *conn) quitCommand(arguments) (none proto.Value) {
	c.awaitMessages()
	c.emit(proto.OK())
	c.quit = true
	return none
}

func (c *conn) reset(arguments) proto.Value {
	c.awaitMessages()
	c.unsubscribeAll()
	c.endMulti()
	c.logOut()
	c.logInWithCertificate()
	c.setProtocol(false)
	c.name = ""
	c.db = 0
	return proto.Status("RESET")
}

func ping(_ *txn, args arguments) proto.Value {
	switch len(args) {
	case 1:
		return proto.Status("PONG")
	case 2:
		return proto.Bulk(args[1])
	}
	return wrongArity("ping")
}

func (c *conn) ping(args arguments) proto.Value {
	reply := ping(nil, args)
	if c.subscribedRESP2() && !reply.IsError() {
		return proto.Array(proto.String("pong"), proto.Bulk(reply.Bytes))
	}
	return reply
}

func serverTime(*txn, arguments) proto.Value {
	now := time.Now()
	return proto.Array(proto.Strings(strconv.FormatInt(now.Unix(), 10), strconv.Itoa(now.Nanosecond()/1000))...)
}

// wait returns at once, because a write has reached a majority when it is acknowledged.
func (c *conn) wait(args arguments) proto.Value {
	_, replicasOK := proto.ParseInt(args[1])
	switch timeout, ok := proto.ParseInt(args[2]); {
	case !replicasOK:
		return proto.Error(errNotInteger)
	case !ok:
		return proto.Error("ERR timeout is not an integer or out of range")
	case timeout < 0:
		return proto.Error("ERR timeout is negative")
	}
	return proto.Int(0)
}

func (c *conn) role(arguments) proto.Value {
	if c.port == sentinelPort {
		return proto.Array(proto.String("sentinel"), proto.Array(proto.String(c.s.opts.SentinelName)))
	}
	if !c.s.isPrimary() { // the address of the primary is not known
		return proto.Array(proto.String("slave"), proto.String("?"), proto.Int(0), proto.String("connected"), proto.Int(0))
	}
	return proto.Array(proto.String("master"), proto.Int(0), proto.Array())
}
