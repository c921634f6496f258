package redis

import (
	"fmt"
	"strings"

	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

const (
	maxScriptCacheBytes = 64 << 20
	// compiledFactor estimates the memory of a compiled script from the size of its source.
	compiledFactor = 32
	compiledBase   = 4 << 10
	// compilerFactor does the same for the parser and the compiler, whose stacks grow with the nesting.
	compilerFactor = 256

	errScriptsDisabled = "ERR scripts are disabled on this server (--redis-scripts=false)"
)

// compile returns the program of a source, from the cache if possible.
func (t *txn) compile(source []byte) (*script.Program, proto.Value) {
	if p, found := t.s.scripts.get(script.Digest(source)); found {
		return p, proto.Value{}
	}
	bytes := compilerFactor * min(len(source), script.MaxSource)
	if t.hold(bytes); t.err != nil {
		return nil, proto.Value{}
	}
	defer t.hold(-bytes)
	p, err := script.Compile(source)
	if err != nil {
		return nil, proto.Errorf("ERR Error compiling script (new function): %.1024v", err)
	}
	t.s.scripts.put(p.SHA, p, compiledBase+compiledFactor*p.Size)
	return p, proto.Value{}
}

// loaded returns the program with this digest, or nil if neither this server nor the cluster has it.
func (t *txn) loaded(digest []byte) *script.Program {
	const digits = 40
	if len(digest) != digits || t.err != nil {
		return nil
	}
	sha := strings.ToLower(string(digest))
	if p, found := t.s.scripts.get(sha); found {
		return p
	}
	source, found, err := t.s.storedScript(t.ctx, sha)
	t.fail(err)
	if !found {
		return nil
	}
	p, _ := t.compile(source) // after NOSCRIPT the client sends the source, and sees the error
	return p
}

// eval implements EVAL, EVALSHA and their read-only variants.
func eval(byDigest, readOnly bool) func(*txn, arguments) proto.Value {
	return func(t *txn, args arguments) proto.Value {
		numKeys, ok := proto.ParseInt(args[2])
		switch {
		case t.s.opts.DisableScripts:
			return proto.Error(errScriptsDisabled)
		case !ok:
			return proto.Error(errNotInteger)
		case numKeys > int64(len(args)-3):
			return proto.Error("ERR Number of keys can't be greater than number of args")
		case numKeys < 0:
			return proto.Error("ERR Number of keys can't be negative")
		}
		t.fail(t.s.renewScriptLease(t.ctx))
		var p *script.Program
		refusal := proto.Error("NOSCRIPT No matching script. Please use EVAL.")
		if byDigest {
			p = t.loaded(args[1])
		} else {
			p, refusal = t.compile(args[1])
		}
		if p == nil {
			return refusal
		}
		return t.runScript(p, args[3:3+numKeys], args[3+numKeys:], readOnly)
	}
}

// scriptRun is one execution of a script.
type scriptRun struct {
	*txn
	readOnly bool
	wrote    bool // it has called a command that writes or publishes
	reserved int  // bytes
	forecast forecast
}

func (r *scriptRun) reserve(bytes int) error {
	r.reserved += bytes
	r.hold(bytes)
	return r.err
}

func (t *txn) runScript(p *script.Program, keys, args arguments, readOnly bool) proto.Value {
	callerDB, run := t.db, &scriptRun{txn: t, readOnly: readOnly}
	t.scripted = true
	host := script.Host{Call: run.call, Reserve: run.reserve, Unsupported: run.unsupported, Bulk: t.call != nil && t.call.bulk}
	reply, err := t.s.lua.Run(p, keys, args, host)
	t.scripted = false
	t.db = callerDB // a SELECT ends with its script
	t.hold(-run.reserved)
	t.fail(err)
	t.chargeReply(&reply)
	return reply
}

// chargeReply accounts for a reply that was computed rather than read.
func (t *txn) chargeReply(v *proto.Value) {
	t.charge(len(v.Text))
	for i := range v.Items {
		t.chargeReply(&v.Items[i])
	}
}

// call implements redis.call.
func (r *scriptRun) call(args arguments) (proto.Value, error) {
	var reply proto.Value
	r.lacking = false
	switch cmd := lookup(r.s.commands, args[0]); {
	case r.ctx.Err() != nil:
		r.fail(errTooSlow)
	case cmd == nil && needsGroups(args):
		reply = r.lack("ERR Unknown Redis command called from script: " + errNoGroups)
	case cmd == nil:
		reply = r.lack("ERR Unknown Redis command called from script")
	case !cmd.accepts(args):
		reply = proto.Error("ERR Wrong number of args calling Redis command from script")
	case cmd.run == nil || cmd.is(noScript):
		reply = r.lack("ERR This Redis command is not allowed from script")
	case r.readOnly && cmd.changes():
		reply = proto.Error("ERR Write commands are not allowed from read-only scripts.")
	default:
		reply = r.executeForeseeing(cmd, args)
		if cmd.changes() && !reply.IsError() {
			r.wrote = true
		}
	}
	if r.lacking {
		r.unsupported(fmt.Sprintf("'%.64s': %s", args[0], strings.TrimPrefix(reply.Text, "ERR ")))
	}
	return reply, r.err
}

// executeForeseeing is execute that uses and feeds the forecast.
func (r *scriptRun) executeForeseeing(cmd *command, args arguments) proto.Value {
	if at := cmd.keysIn(args); at.first > 0 && !r.forecast.empty() {
		r.prefetch(r.forecast.expected(r.db, args, at))
	}
	reply := r.execute(cmd, args)
	if cmd.is(onCollections) {
		r.forecast.observe(&reply)
	}
	if isPop := cmd.name == "lpop" || cmd.name == "rpop"; isPop && len(reply.Bytes) > 0 {
		r.forecast.observePop(reply, r.collections[r.db.primary(args[1])], cmd.name == "rpop")
	}
	return reply
}

// unsupported discards the writes of a script that has met something that Redis may have and this server lacks. Half of
// a script could lose data, such as a job that it has popped. Before its first write, a script can probe with pcall.
func (r *scriptRun) unsupported(reason string) {
	if r.wrote {
		r.fail(fmt.Errorf("%w: %.512s", errUnsupportedInScript, strings.TrimPrefix(reason, "ERR ")))
	}
}

// scriptCommand implements SCRIPT LOAD, EXISTS and FLUSH.
func scriptCommand(t *txn, args arguments) proto.Value {
	t.fail(t.s.renewScriptLease(t.ctx))
	sub := keyword(args[1])
	switch {
	case t.s.opts.DisableScripts:
		return proto.Error(errScriptsDisabled)
	case sub == "load" && len(args) == 3:
		p, refusal := t.compile(args[2])
		if p == nil {
			return refusal
		}
		if err := t.s.shareScript(t.ctx, t.session, p.SHA, args[2]); err != nil {
			return t.s.errorReply(err)
		}
		return proto.String(p.SHA)
	case sub == "exists" && len(args) > 2:
		var found []proto.Value
		for _, sha := range args[2:] {
			found = append(found, proto.Bool(t.loaded(sha) != nil))
		}
		return proto.Array(found...)
	case sub == "load" || sub == "exists":
		return wrongArity("script|" + sub)
	case sub != "flush":
		return unknownSubcommand(args)
	case len(args) > 3 || len(args) == 3 && keyword(args[2]) != "sync" && keyword(args[2]) != "async":
		return proto.Error("ERR SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	if err := t.s.flushScripts(t.ctx, t.session); err != nil {
		return t.s.errorReply(err)
	}
	return proto.OK()
}
