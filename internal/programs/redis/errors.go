package redis

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/memory"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
	"github.com/distributedcache/cache/internal/programs/redis/script"
)

// Error texts of Redis. Clients match some of them.
const (
	errSyntax     = "ERR syntax error"
	errNotInteger = "ERR value is not an integer or out of range"
	errNotFloat   = "ERR value is not a valid float"
	errOverflow   = "ERR increment or decrement would overflow"
	errWrongType  = "WRONGTYPE Operation against a key holding the wrong kind of value"
	errNoAuth     = "NOAUTH Authentication required."
)

// errSessionEnded is the last reply on its connection.
const errSessionEnded = "NOAUTH Authentication required. The token has expired or was revoked."

var (
	errReplyTooLarge = fmt.Errorf("the command reads more than the limit of %d MiB; read in pages with SCAN or HSCAN", maxReplyBytes>>20)
	errReserved      = fmt.Errorf("%w: the key %q and keys that start with %q or %q are reserved", cache.ErrInvalid, publishPrimary, reservedPrefix, cache.TablePrefix)
	errEmptyName     = fmt.Errorf("%w: a key or field must have at least 1 byte", cache.ErrInvalid)
	errLongChannel   = fmt.Errorf("%w: a channel name can have at most %d bytes", cache.ErrTooLarge, cache.MaxPrimaryBytes)
	errSkipped       = fmt.Errorf("%w: not executed because the outcome of an earlier command in the pipeline is unknown", cache.ErrUnavailable)
	errTooSlow       = errors.New("the command reads too many keys to finish in time, and nothing was applied; read in pages with SCAN, HSCAN or smaller ranges")
	errSlowGroup     = errors.New("the commands are too slow to share a transaction")

	errUnsupportedInScript = errors.New("script stopped, nothing was applied: it uses something that this server lacks")

	errNeedsSnapshot = errors.New("the command needs a transaction")
	errTooManyPages  = fmt.Errorf("%w: the command needs more than the limit of %d MiB of memory for collections; use smaller ranges", cache.ErrTooLarge, maxPageMemory>>20)
	errMarker        = fmt.Errorf("%w: strings and fields that start with %+q are reserved for collections", cache.ErrInvalid, collection.Marker)

	errCollectionsNotFinalized = errors.New("lists, sets and sorted sets need a finalized upgrade; upgrade all nodes and run 'cachectl upgrade finalize'")
	errStreamsNotFinalized     = errors.New("streams need a finalized upgrade; upgrade all nodes and run 'cachectl upgrade finalize'")
)

func wrongArity(name string) proto.Value {
	return proto.Errorf("ERR wrong number of arguments for '%s' command", name)
}

func unknownSubcommand(args arguments) proto.Value {
	return proto.Errorf("ERR unknown subcommand '%.128s'. Try %s HELP.", args[1], bytes.ToUpper(args[0]))
}

// mayBeApplied reports whether the write that returned err took effect or still might.
func mayBeApplied(err error) bool {
	e, ok := errors.AsType[*cache.Error](err)
	return ok && e.Outcome == cache.OutcomeApplied || errors.Is(err, cache.ErrIndeterminate)
}

// unavailable reports whether err means that this node could not serve the call in time.
func unavailable(err error) bool {
	for _, cause := range []error{cache.ErrUnavailable, cache.ErrClosed, cache.ErrRemoved, memory.ErrTimeout, context.DeadlineExceeded, context.Canceled} {
		if errors.Is(err, cause) {
			return true
		}
	}
	return false
}

// errorReply translates an error of the cache. Clients retry after TRYAGAIN and CLUSTERDOWN, so
// these are used only when nothing was applied.
func (s *Server) errorReply(err error) proto.Value {
	reply := s.translate(err)
	reply.Text = withoutPageKeys(reply.Text)
	return reply
}

// withoutPageKeys leaves only the primary of each page that a text names. A printed key has no spaces.
func withoutPageKeys(text string) string {
	marker := cache.K("", collection.Marker).String()
	for {
		before, page, found := strings.Cut(text, marker)
		if !found {
			return text
		}
		_, after, _ := strings.Cut(page, " ")
		text = strings.TrimSpace(before + " " + after)
	}
}

func (s *Server) translate(err error) proto.Value {
	e, _ := errors.AsType[*cache.Error](err)
	switch {
	case e != nil && e.Outcome == cache.OutcomeApplied:
		s.log.Error("a Redis command was applied but failed afterward", "error", err)
		return proto.Error("APPLIED the write was applied but could not be audited; do not retry it")
	case errors.Is(err, cache.ErrIndeterminate):
		id := "-" // a range deletion has none
		if e != nil && !e.RequestID.IsZero() {
			id = e.RequestID.String()
		}
		return proto.Errorf("INDETERMINATE %s the write may or may not have been applied", id)
	case errors.Is(err, cache.ErrUnauthenticated):
		return proto.Error(errSessionEnded)
	case errors.Is(err, cache.ErrPermission):
		return proto.Errorf("NOPERM %v", err)
	case errors.Is(err, memory.ErrTimeout), errors.Is(err, memory.ErrFull):
		return proto.Errorf("OOM %v; retry later, or raise --request-memory-mb", memory.ErrFull)
	case errors.Is(err, cache.ErrConflict), errors.Is(err, cache.ErrOverloaded):
		return proto.Errorf("TRYAGAIN %v", err)
	case errors.Is(err, cache.ErrAuditUnavailable): // the cause names files
		return proto.Error("CLUSTERDOWN the audit log cannot be written; see the server's log")
	case errors.Is(err, base.LagExceededError{}):
		return proto.Error(errLagExceeded)
	case errors.Is(err, cache.ErrStandby):
		return proto.Error(errReadOnly)
	case unavailable(err):
		return proto.Errorf("CLUSTERDOWN %v", err)
	case errors.Is(err, cache.ErrNoSpace):
		return proto.Errorf("OOM %v", err)
	case errors.Is(err, errCollectionsNotFinalized), errors.Is(err, errStreamsNotFinalized), errors.Is(err, collection.ErrCorrupt):
		return proto.Errorf("ERR %v", err)
	}
	for _, fault := range []error{cache.ErrTooLarge, cache.ErrInvalid, cache.ErrDecode, cache.ErrRequestReused, errReplyTooLarge, errTooSlow, script.ErrLimit, errUnsupportedInScript} {
		if errors.Is(err, fault) {
			return proto.Errorf("ERR %v", err)
		}
	}
	s.log.Error("a Redis command failed", "error", err)
	if errors.Is(err, cache.ErrCorrupt) {
		return proto.Error("ERR stored data is corrupt; see the server's log")
	}
	return proto.Error("ERR internal error; see the server's log")
}
