package server

import (
	"cmp"
	"crypto/sha256"
	"mime"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/timetext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// keyFromPath returns the key of an escaped path /api/kv/{primary}/{secondary}.
// Each part is percent-encoded on its own, so any bytes can be written; an
// empty secondary is a path that ends with the slash.
func keyFromPath(escaped string) (cache.Key, error) {
	first, second, found := strings.Cut(strings.TrimPrefix(escaped, kvPrefix), "/")
	if !found || strings.Contains(second, "/") {
		return cache.Key{}, invalidf("expected %s; encode a slash inside a key part as %%2F", keyPattern)
	}
	primary, err := url.PathUnescape(first)
	secondary, err2 := url.PathUnescape(second)
	if err = cmp.Or(err, err2); err != nil {
		return cache.Key{}, invalidf("key: %v", err)
	}
	key := cache.K(primary, secondary)
	return key, key.Validate()
}

// query reads the parameters of a request. err is the first fault that it has found: what it has read counts only if there is none.
type query struct {
	values url.Values
	raw    string
	err    error
}

// parseQuery refuses parameters that are unknown to the route: a ?tll=30s that is ignored would store a value for ever.
func parseQuery(r *http.Request, allowed ...string) *query {
	values, err := parameters(r)
	for name := range values {
		if !slices.Contains(allowed, name) {
			err = invalidf("unknown parameter %q; this route accepts: %s", name, cmp.Or(strings.Join(allowed, ", "), "none"))
		}
	}
	return &query{values, r.URL.RawQuery, err}
}

// fail notes an error, if it is the first.
func (q *query) fail(err error) { q.err = cmp.Or(q.err, err) }

// parameters returns all parameters of a request, or an error if one cannot be read or is given twice. URL.Query leaves out
// what it cannot read.
func parameters(r *http.Request) (url.Values, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalidf("query: %v", err)
	}
	for name, given := range values {
		if len(given) > 1 {
			return nil, invalidf("parameter %s appears %d times", name, len(given))
		}
	}
	return values, nil
}

func (q *query) has(name string) bool   { return q.values.Has(name) }
func (q *query) get(name string) string { return q.values.Get(name) }

// read returns a parameter as parse reads it, or otherwise if it is absent.
func read[T any](q *query, name string, otherwise T, parse func(string) (T, error)) T {
	if !q.has(name) {
		return otherwise
	}
	value, err := parse(q.get(name))
	q.fail(err)
	return value
}

// duration returns the parameter, or otherwise if it is absent.
func (q *query) duration(name string, otherwise time.Duration) time.Duration {
	return read(q, name, otherwise, func(s string) (time.Duration, error) { return parseDuration(name, s) })
}

// text returns the parameter, nil if it is absent.
func (q *query) text(name string) *string {
	return read(q, name, nil, func(s string) (*string, error) { return &s, nil })
}

// whole returns the parameter, which is any whole number, nil if it is absent.
func (q *query) whole(name string) *int64 {
	return read(q, name, nil, func(s string) (*int64, error) {
		n, err := strconv.ParseInt(s, 10, 64)
		if err != nil {
			err = invalidf("%s=%q: expected an integer", name, s)
		}
		return &n, err
	})
}

// parseDuration reads a duration that is positive.
func parseDuration(name, s string) (time.Duration, error) {
	d, err := flagvalue.ParseDuration(s)
	if err != nil || d <= 0 {
		return 0, invalidf("%s=%q: expected a positive duration such as 500ms, 30s, 24h or 7d", name, s)
	}
	return d, nil
}

// lostPlus matches an offset whose plus sign was not escaped in a URL, and so became a space.
var lostPlus = regexp.MustCompile(`(:\d\d:\d\d(?:[.,]\d+)?)  ?(\d\d(?::?\d\d)?)$`)

// parseTime reads a point in time. It requires a zone, because client and server may be in different ones.
func parseTime(name, s string) (time.Time, error) {
	at, err := timetext.Parse(lostPlus.ReplaceAllString(s, "$1+$2"), nil)
	if err != nil {
		return at, invalidf("%s=%q: expected a time with a zone, such as 2030-12-31T23:59:59Z", name, s)
	}
	return at, nil
}

// number returns the parameter, which lies in 1..most, or otherwise if it is
// absent.
func (q *query) number(name string, otherwise, most int) int {
	return read(q, name, otherwise, func(s string) (int, error) {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > most {
			err = invalidf("%s=%q: expected a number from 1 to %d", name, s, most)
		}
		return n, err
	})
}

// flag returns a parameter that is true, false or absent, which is false. A
// name without a value is true. After a fault all flags are false.
func (q *query) flag(name string) bool {
	v := q.get(name)
	if !slices.Contains([]string{"", "true", "false"}, v) {
		q.fail(invalidf("%s=%q: expected true or false", name, v))
	}
	return q.has(name) && v != "false" && q.err == nil
}

// consent is flag for a parameter that turns a safeguard off. It refuses "name=", which a script sends for a variable that is not set.
func (q *query) consent(name string) bool {
	if slices.Contains(strings.Split(q.raw, "&"), name+"=") {
		q.fail(invalidf("%s is empty; expected true or false", name))
	}
	return q.flag(name)
}

// base64 reports whether ?encoding=base64 is given.
func (q *query) base64() bool { return read(q, "encoding", false, isBase64) }

func isBase64(encoding string) (bool, error) {
	if encoding != "base64" {
		return false, invalidf("encoding=%q: only base64 is supported", encoding)
	}
	return true, nil
}

// consistency returns the read options of ?consistency= and ?max_staleness=, which is 5 s if it is absent.
func (q *query) consistency() []cache.ReadOption {
	switch c := q.get("consistency"); {
	case c == "stale":
		return []cache.ReadOption{cache.Stale(q.duration("max_staleness", 5*time.Second))}
	case c == "linearizable":
		q.duration("max_staleness", 0) // generated clients send its default, and such a read meets any bound
	case q.has("max_staleness"):
		q.fail(invalidf("max_staleness requires consistency=stale"))
	case q.has("consistency"):
		q.fail(invalidf("consistency=%q: expected linearizable or stale", c))
	}
	return nil
}

// etag returns the entity tag of a version.
func etag(v cache.Version) string { return `"` + strconv.FormatUint(uint64(v), 10) + `"` }

// parseETag reads a version, with or without the quotes. Proxies that compress make weak tags of strong ones, or add how they
// did it; a version names the bytes.
func parseETag(header, s string) (cache.Version, error) {
	text := strings.TrimPrefix(s, "W/")
	if len(text) >= 2 && text[0] == '"' && text[len(text)-1] == '"' {
		text = text[1 : len(text)-1]
	}
	for _, packed := range []string{"-gzip", "-br"} {
		text = strings.TrimSuffix(text, packed)
	}
	v, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, invalidf("%s: invalid version %s; expected a single number such as %s", header, s, etag(1))
	}
	return cache.Version(v), nil
}

// readConditions takes over the condition of If-Match or If-None-Match.
func (o *opJSON) readConditions(r *http.Request) error {
	match, noneMatch := r.Header.Values("If-Match"), r.Header.Values("If-None-Match")
	switch {
	case len(match)+len(noneMatch) > 1:
		return invalidf("send only one If-Match or If-None-Match header")
	case len(noneMatch) == 1 && noneMatch[0] != "*":
		return invalidf("If-None-Match must be * on a write")
	case len(noneMatch) == 1:
		o.IfAbsent = true
	case len(match) == 1 && match[0] == "*":
		o.IfPresent = true
	case len(match) == 1:
		v, err := parseETag("If-Match", match[0])
		o.IfVersion = (*uint64)(&v)
		return err
	}
	return nil
}

// requestID returns the id that the header Idempotency-Key names, or zero.
func requestID(r *http.Request) (id cache.RequestID, err error) {
	values := r.Header.Values("Idempotency-Key")
	switch len(values) {
	case 0:
		return id, nil
	case 1:
		return parseRequestID(values[0])
	}
	return id, invalidf("Idempotency-Key appears %d times", len(values))
}

// parseRequestID reads 32 hexadecimal digits or a UUID as the 16 bytes that
// they are. Any other string stands for the first 16 bytes of its SHA-256.
// Double quotes around it do not count.
func parseRequestID(s string) (cache.RequestID, error) {
	if len(s) >= 2 && s[0] == '"' && s[len(s)-1] == '"' {
		s = s[1 : len(s)-1]
	}
	if s == "" || len(s) > 255 {
		return cache.RequestID{}, invalidf("Idempotency-Key has %d bytes; expected 1 to 255", len(s))
	}
	digits := s
	if len(s) == 36 && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-' {
		digits = s[:8] + s[9:13] + s[14:18] + s[19:23] + s[24:]
	}
	id, err := cache.ParseRequestID(digits)
	if err != nil {
		sum := sha256.Sum256([]byte(s))
		id = cache.RequestID(sum[:len(id)])
	}
	if id.IsZero() {
		return id, invalidf("Idempotency-Key must not be all zeros")
	}
	return id, nil
}

// checkRequest refuses parameters that cannot be read, and requests that ask for what no route does: to unpack a body, which
// would otherwise be stored packed, to replace a part of a value, and conditions that would not be looked at.
func checkRequest(r *http.Request) error {
	if _, err := parameters(r); err != nil {
		return err
	}
	for _, encoding := range r.Header.Values("Content-Encoding") {
		if encoding != "" && !strings.EqualFold(encoding, "identity") {
			return httpErrorf(http.StatusUnsupportedMediaType, "unsupported_media_type",
				"Content-Encoding %s is not supported; send the body uncompressed", encoding)
		}
	}
	if media, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err == nil && media == "multipart/form-data" {
		return httpErrorf(http.StatusUnsupportedMediaType, "unsupported_media_type",
			"multipart forms are not supported; send the raw value, for example with curl --data-binary @file")
	}
	if r.Header.Get("Content-Range") != "" {
		return invalidf("Content-Range is not supported; send the whole value")
	}
	if r.Header.Get("If-Unmodified-Since") != "" {
		return invalidf("If-Unmodified-Since is not supported; use If-Match with the ETag")
	}
	read := r.Method == http.MethodGet || r.Method == http.MethodHead
	write := r.Pattern == keyPattern && !read
	if r.Header.Get("If-Match") != "" && !write {
		return invalidf("If-Match applies only to writes of a single key; in a batch, use if_version")
	}
	if r.Header.Get("If-None-Match") != "" && !write && !read {
		return invalidf("If-None-Match applies only to a single key; in a batch, use if_absent")
	}
	return nil
}

// keyInQuery rewrites /api/kv?primary=&secondary= to the path of the key, so that clients need not
// escape slashes. Without secondary it is the path of a primary.
func keyInQuery(r *http.Request) *http.Request {
	query, err := parameters(r) // checkRequest says what is wrong
	if strings.TrimSuffix(r.URL.Path, "/")+"/" != kvPrefix || err != nil || !query.Has("primary") {
		return r
	}
	path := kvPrefix + url.PathEscape(query.Get("primary"))
	if query.Has("secondary") {
		path += "/" + url.PathEscape(query.Get("secondary"))
		if r.Method == http.MethodGet && query.Get("limit") == strconv.Itoa(defaultPageItems) {
			query.Del("limit") // generated clients send the default, because this route also scans
		}
	}
	query.Del("primary")
	query.Del("secondary")
	moved := r.Clone(r.Context())
	moved.URL.RawPath, moved.URL.RawQuery = path, query.Encode()
	moved.URL.Path, _ = url.PathUnescape(path) // it was escaped here
	return moved
}
