package transfer

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/url"
	"regexp"
	"strings"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/redis/collection"
)

// RedisOptions describes an import from Redis. The functions must not be nil.
type RedisOptions struct {
	Password string      // used if the URL has none
	TLS      *tls.Config // for rediss://; nil trusts the system's CAs
	Match    string      // a pattern as in SCAN; empty matches all keys
	Timeout  time.Duration

	Warn     func(message string)
	Skip     func(key, kind string)  // a key that cannot be copied
	Progress func(keys, total int64) // total is 0 if unknown
	// Collections reports whether to copy the collections of a kind. Otherwise they are skipped.
	Collections func(collection.Kind) (bool, error)
}

// ErrRedisURL reports an invalid URL. It does not quote the URL, which may contain a password.
var ErrRedisURL = errors.New("expected redis://[USER:PASSWORD@]HOST[:PORT][/DB], or rediss:// for TLS; percent-encode special characters in the password")

// RedisAddress is a parsed Redis URL.
type RedisAddress struct {
	host, user, password string
	db                   int
	tls                  bool
}

// ParseRedisURL parses a URL as redis-cli does.
func ParseRedisURL(text string) (a RedisAddress, err error) {
	u, err := url.Parse(text)
	// With an unescaped /, ? or # in the password, its start would be taken for the host and appear in errors.
	if err != nil || u.Scheme != "redis" && u.Scheme != "rediss" || u.Hostname() == "" || strings.ContainsAny(text, "?#") ||
		!regexp.MustCompile(`^(/\d{0,9})?$`).MatchString(u.Path) {
		return a, ErrRedisURL
	}
	a = RedisAddress{host: net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "6379")), tls: u.Scheme == "rediss"}
	_, _ = fmt.Sscanf(u.Path, "/%d", &a.db) // the default is 0
	if password, ok := u.User.Password(); ok {
		a.user, a.password = u.User.Username(), password
	} else {
		a.password = u.User.Username()
	}
	return a, nil
}

// scanCount is the COUNT of SCAN and HSCAN. It bounds the replies that Redis has to buffer.
const scanCount = 256

// redisReader reads one database. It sends no write commands.
type redisReader struct {
	RedisOptions
	conn        redis.Conn
	yield       func(Row, error) bool
	noFieldTTLs bool // the server is older than Redis 7.4
}

// errStopped means that the consumer wants no more rows.
var errStopped = errors.New("stopped")

// ReadRedis yields a row for each string, hash field and collection, in the layout of package resp. An error ends the sequence.
func ReadRedis(ctx context.Context, a RedisAddress, o RedisOptions) iter.Seq2[Row, error] {
	return func(yield func(Row, error) bool) {
		conn, err := redis.DialContext(ctx, "tcp", a.host,
			redis.DialUsername(a.user), redis.DialPassword(cmp.Or(a.password, o.Password)), redis.DialDatabase(a.db),
			redis.DialUseTLS(a.tls), redis.DialTLSConfig(o.TLS),
			redis.DialConnectTimeout(o.Timeout), redis.DialReadTimeout(o.Timeout), redis.DialWriteTimeout(o.Timeout))
		if reply, ok := errors.AsType[redis.Error](err); ok { // the full reply may quote the arguments of AUTH
			code, _, _ := strings.Cut(string(reply), " ")
			err = fmt.Errorf("login rejected (%s); check the user, password and database number", code)
		}
		if err == nil {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			r := &redisReader{RedisOptions: o, conn: conn, yield: yield}
			err = r.scan(r.inspect(a.db))
		}
		if reply, ok := errors.AsType[redis.Error](err); ok && strings.HasPrefix(string(reply), "NOAUTH") {
			err = errors.New("a password is required; set REDISCLI_AUTH, or put it in the URL")
		}
		if err != nil && err != errStopped {
			yield(Row{}, fmt.Errorf("reading from Redis at %s: %w", a.host, err))
		}
	}
}

// inspect warns about data that this import cannot see, and returns the number of keys in the database.
func (r *redisReader) inspect(db int) (total int64) {
	info, err := redis.String(r.conn.Do("INFO"))
	if reply, ok := errors.AsType[redis.Error](err); ok && !strings.HasPrefix(string(reply), "NOAUTH") {
		r.Warn("Redis rejected INFO, so other databases and cluster nodes cannot be detected")
	}
	for line := range strings.Lines(info) {
		var n int
		var keys int64
		if _, err := fmt.Sscanf(line, "db%d:keys=%d", &n, &keys); err == nil && n == db {
			total = keys
		} else if err == nil {
			r.Warn(fmt.Sprintf("Redis database %d also has keys; to import them, end the URL with /%d", n, n))
		} else if strings.HasPrefix(line, "cluster_enabled:1") {
			r.Warn("this is one node of a Redis Cluster; run the import once for each master")
		}
	}
	return total
}

func (r *redisReader) scan(total int64) error {
	if r.Match != "" {
		total = 0
	}
	for cursor, seen := "0", int64(0); ; {
		keys, err := readPage(&cursor)(r.conn.Do("SCAN", cursor, "MATCH", cmp.Or(r.Match, "*"), "COUNT", scanCount))
		if err == nil && len(keys) > 0 {
			err = r.copyKeys(keys)
		}
		if err != nil || cursor == "0" {
			return err
		}
		seen += int64(len(keys))
		r.Progress(seen, total)
	}
}

// readPage returns a function that decodes a reply of SCAN or HSCAN and advances cursor.
func readPage(cursor *string) func(any, error) ([]string, error) {
	return func(reply any, err error) (page []string, _ error) {
		parts, err := redis.Values(reply, err)
		if err == nil {
			_, err = redis.Scan(parts, cursor, &page)
		}
		return page, err
	}
}

// pipeline sends each command for each key. Errors are sticky, so the next Receive reports them.
func (r *redisReader) pipeline(keys []string, commands ...string) {
	for _, key := range keys {
		for _, command := range commands {
			_ = r.conn.Send(command, key)
		}
	}
	_ = r.conn.Flush()
}

func (r *redisReader) copyKeys(keys []string) error {
	var texts, hashes []string
	collections := map[string]collection.Kind{}
	r.pipeline(keys, "TYPE")
	for _, key := range keys {
		switch kind, err := redis.String(r.conn.Receive()); {
		case err != nil:
			return keyError(key, err)
		case kind == "string":
			texts = append(texts, key)
		case kind == "hash":
			hashes = append(hashes, key)
		case collectionKind(kind) != 0:
			collections[key] = collectionKind(kind)
		case kind != "none": // it was deleted after SCAN
			r.Skip(key, kind)
		}
	}
	if err := r.copyStrings(texts); err != nil {
		return err
	}
	for key, kind := range collections {
		if err := r.copyCollection(key, kind); err != nil {
			return keyError(key, err)
		}
	}
	for _, key := range hashes {
		if err := r.copyHash(key); err != nil {
			return keyError(key, err)
		}
	}
	return nil
}

func keyError(key string, err error) error {
	if err == errStopped {
		return err
	}
	return fmt.Errorf("key %.80q: %w", key, err)
}

// The replies of PTTL and HPTTL that are not durations.
const (
	ttlNone = -1
	ttlGone = -2
)

// expiry converts a TTL in milliseconds. TTLs are relative, so the clock of Redis does not matter.
func expiry(asked time.Time, ttl int64) time.Time {
	const maxTTL = 100 * 365 * 24 * time.Hour // as in package resp
	if ttl == ttlNone {
		return time.Time{}
	}
	return asked.Add(time.Duration(min(ttl, maxTTL.Milliseconds())) * time.Millisecond)
}

func (r *redisReader) copyStrings(keys []string) error {
	r.pipeline(keys, "STRLEN") // a string can have 512 MB
	for _, key := range keys {
		size, err := redis.Int(r.conn.Receive())
		if size > maxValueBytes {
			err = valueTooLarge(size)
		}
		if err != nil {
			return keyError(key, err)
		}
	}
	asked := time.Now()
	r.pipeline(keys, "GET", "PTTL")
	for _, key := range keys {
		value, getErr := redis.Bytes(r.conn.Receive())
		ttl, err := redis.Int64(r.conn.Receive())
		if getErr == redis.ErrNil || getErr == nil && ttl == ttlGone {
			continue
		}
		if err = cmp.Or(getErr, err); err != nil {
			return keyError(key, err)
		}
		if collection.IsHeader(value) {
			return keyError(key, errors.New("the string starts with the bytes that are reserved for collections"))
		}
		if !r.yield(Row{Key: client.K(key, ""), Value: value, ExpiresAt: expiry(asked, ttl)}, nil) {
			return errStopped
		}
	}
	return nil
}

func (r *redisReader) copyHash(key string) error {
	asked := time.Now()
	ttl, err := redis.Int64(r.conn.Do("PTTL", key))
	if err != nil || ttl == ttlGone {
		return err
	}
	for cursor := "0"; ; {
		pairs, err := readPage(&cursor)(r.conn.Do("HSCAN", key, cursor, "COUNT", scanCount))
		if err == nil && len(pairs) > 1 {
			err = r.copyFields(key, pairs, expiry(asked, ttl))
		}
		if err != nil || cursor == "0" {
			return err
		}
	}
}

// copyFields yields field-value pairs. Each expires with the hash, or earlier if it has its own TTL.
func (r *redisReader) copyFields(key string, pairs []string, expires time.Time) (err error) {
	var ttls []int64
	asked := time.Now()
	if !r.noFieldTTLs {
		args := []any{key, "FIELDS", len(pairs) / 2}
		for i := 0; i < len(pairs); i += 2 {
			args = append(args, pairs[i])
		}
		ttls, err = redis.Int64s(r.conn.Do("HPTTL", args...))
		reply, _ := errors.AsType[redis.Error](err)
		if r.noFieldTTLs = strings.HasPrefix(string(reply), "ERR unknown command"); err != nil && !r.noFieldTTLs {
			return err
		}
	}
	for i := range len(pairs) / 2 {
		row := Row{Key: client.K(key, pairs[2*i]), Value: []byte(pairs[2*i+1]), ExpiresAt: expires}
		if row.Key.Secondary == "" {
			return errors.New("the hash has a field with an empty name, which would become a string")
		}
		if i < len(ttls) && ttls[i] == ttlGone {
			continue
		}
		if i < len(ttls) && ttls[i] != ttlNone {
			if own := expiry(asked, ttls[i]); expires.IsZero() || own.Before(expires) {
				row.ExpiresAt = own
			}
		}
		if !r.yield(row, nil) {
			return errStopped
		}
	}
	return nil
}
