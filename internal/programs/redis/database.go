package redis

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/redis/proto"
)

// Databases is the number of Redis databases. They are numbered from 0.
const Databases = 16

const (
	// reservedPrefix starts the primaries of all databases but 0, and those of serverPrefix.
	reservedPrefix = "_redisdb/"
	// serverPrefix starts the primaries in which the servers of a cluster share their state.
	serverPrefix = reservedPrefix + "server/"
	// maxPrefixBytes is the length of the longest prefix of a database.
	maxPrefixBytes = len(reservedPrefix + "15/")
)

// DatabasePrefix returns the text that precedes a Redis key of database n in its primary:
// "_redisdb/1/" for database 1, and nothing for database 0. Use it in roles and eviction rules.
func DatabasePrefix(n int) string { return database(n).primary(nil) }

// database is the number of a Redis database.
type database int

// noDatabase replaces database 0 after a refused SELECT. Some clients ignore the refusal, and would
// overwrite or flush the keys of other programs.
const noDatabase database = -1

// primary returns the primary of a key, which db must accept.
func (db database) primary(key []byte) string {
	if db == 0 {
		return string(key)
	}
	return reservedPrefix + strconv.Itoa(int(db)) + "/" + string(key)
}

func (db database) prefix() string { return db.primary(nil) }

// reserves reports whether key would reach something other than a key of db.
func (db database) reserves(key []byte) bool {
	hasPrefix := func(prefix string) bool { return string(key[:min(len(key), len(prefix))]) == prefix }
	reserved := string(key) == publishPrimary || hasPrefix(reservedPrefix) || hasPrefix(cache.TablePrefix)
	return db == 0 && reserved
}

// accepts reports whether key has a primary in db. That primary may still be too long.
func (db database) accepts(key []byte) bool { return len(key) > 0 && !db.reserves(key) }

// resolve returns args with the primaries in place of the keys. An empty key stays empty.
func (db database) resolve(args arguments, at keySpec) (arguments, error) {
	if at.first == 0 {
		return args, nil
	}
	if db != 0 {
		args = slices.Clone(args)
	}
	for i := at.first; i <= at.last; i += at.step {
		if db.reserves(args[i]) {
			return nil, errReserved
		}
		if db != 0 && len(args[i]) > 0 {
			args[i] = []byte(db.primary(args[i]))
		}
	}
	return args, nil
}

// ranges returns where the keys of db that start with prefix are stored, in order. The leases of
// Go programs are left out unless the prefix asks for them, since clients delete what they list.
func (db database) ranges(prefix string) []cache.Range {
	prefix = db.prefix() + prefix
	r := cache.PrimaryPrefix(prefix)
	switch {
	case len(prefix) > cache.MaxPrimaryBytes, strings.HasPrefix(prefix, cache.TablePrefix):
		return nil
	case db != 0, strings.HasPrefix(prefix, cache.LoaderPrefix), strings.HasPrefix(prefix, cache.LockPrefix):
		return []cache.Range{r}
	}
	return without(r, cache.LoaderPrefix, cache.LockPrefix, reservedPrefix)
}

// without returns the parts of r that lie outside the prefixes, which must be in order.
func without(r cache.Range, prefixes ...string) (parts []cache.Range) {
	for _, prefix := range prefixes {
		if gap := cache.PrimaryPrefix(prefix); r.Overlaps(gap) {
			parts = append(parts, cache.Range{Start: r.Start, End: gap.Start})
			r.Start = gap.End
		}
	}
	return slices.DeleteFunc(append(parts, r), cache.Range.Empty)
}

// checkDatabase returns the text of an error reply if commands cannot use db.
func (s *Server) checkDatabase(db database) string {
	switch {
	case db == noDatabase:
		return "ERR no database is selected because SELECT was refused; select one from 0 to 15"
	case db != 0 && !s.finalized(): // version 0.2.0 lists and flushes these keys as part of database 0
		return "ERR databases 1 to 15 need a finalized upgrade; upgrade all nodes and run 'cachectl upgrade finalize'"
	}
	return ""
}

// selectDatabase implements SELECT for a connection, a transaction or a script that is in *db.
func (s *Server) selectDatabase(db *database, args arguments) proto.Value {
	n, ok := proto.ParseInt(args[1])
	if !ok {
		db.refuseSelect(args)
		return proto.Error(errNotInteger)
	}
	if n < 0 || n >= Databases {
		db.refuseSelect(args)
		return proto.Error("ERR DB index is out of range")
	}
	*db = database(n) // even if refused below, so that the connection works once the upgrade is finalized
	if refusal := s.checkDatabase(*db); refusal != "" {
		return proto.Error(refusal)
	}
	return proto.OK()
}

// refuseSelect leaves database 0 if the SELECT in args asked for anything else.
func (db *database) refuseSelect(args arguments) {
	if *db == 0 && len(args) > 1 && string(args[1]) != "0" {
		*db = noDatabase
	}
}

func selectDB(t *txn, args arguments) proto.Value { return t.s.selectDatabase(&t.db, args) }

// flushDatabases implements FLUSHDB and FLUSHALL.
func (c *conn) flushDatabases(args arguments) proto.Value {
	if len(args) > 2 || len(args) == 2 && keyword(args[1]) != "sync" && keyword(args[1]) != "async" {
		return proto.Error(errSyntax)
	}
	if !c.s.opts.AllowFlush {
		return proto.Error("ERR this command can erase the data of other programs; start the server with --redis-allow-flush to permit it")
	}
	ctx, cancel := c.s.timeout()
	defer cancel()
	ranges, err := c.rangesToFlush(ctx, keyword(args[0]) == "flushall")
	if err != nil {
		return c.s.errorReply(err)
	}
	for i, r := range ranges {
		err := c.store.DeleteRange(ctx, r)
		if err != nil && i > 0 {
			err = fmt.Errorf("%w: some keys remain: %v", cache.ErrIndeterminate, err)
		}
		if err != nil {
			return c.s.errorReply(err)
		}
	}
	return proto.OK()
}

// rangesToFlush returns what a flush deletes, if the client may delete all of it. Locks stay,
// because their holders would keep working while others take them.
func (c *conn) rangesToFlush(ctx context.Context, all bool) ([]cache.Range, error) {
	if !all && c.db != 0 {
		return c.db.ranges(""), nil
	}
	if err := check(ctx, c.session, cache.MayOperate, cache.All()); err != nil {
		return nil, err
	}
	kept := reservedPrefix
	if all {
		kept = serverPrefix
	}
	ranges := without(cache.All(), cache.LoaderPrefix, cache.LockPrefix, kept)
	leases := cache.PrimaryPrefix(cache.LoaderPrefix) // only a range within the prefix deletes them
	if !errors.Is(check(ctx, c.session, cache.MayWrite, leases), cache.ErrPermission) {
		ranges = append(ranges, leases)
	}
	if err := check(ctx, c.session, cache.MayWrite, ranges...); err != nil {
		return nil, err
	}
	// Each deletion is an event with its own restore point, so empty ranges are skipped.
	var used []cache.Range
	for _, r := range ranges {
		n, err := c.s.cache.Count(ctx, r, cache.Limit(1))
		if err != nil || n > 0 {
			used = append(used, r)
		}
	}
	if len(used) == 0 {
		return ranges[:1], nil // for the audit log
	}
	return used, nil
}
