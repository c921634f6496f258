package api_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// The secondary of an ordered entry holds fields of its row's value. Whatever names such an entry must name the row instead.
func TestIndexedFieldsAreNeverShown(t *testing.T) {
	const secret = "Zebrowski"
	ctx, auditDir := t.Context(), t.TempDir()
	var logged bytes.Buffer
	opts := cache.Options{Shards: 2}
	opts.Security.Audit = cache.AuditOptions{Dir: auditDir, Data: cache.AuditAll}
	opts.Observe.Logger = slog.New(slog.NewTextHandler(&logged, nil))
	opts.Observe.SlowOp = time.Nanosecond
	c := cachetest.Open(t, opts)
	people, named := peopleIn(c, byTag), cache.Primary("tags").Between(secret, secret+"~")
	row := person{Tags: []string{secret, secret + "-Lee"}}

	must(people.Put(ctx, personKey(1), row))
	wantAges(t, people.Find(ctx, byTag, named), 0, 0)
	must(people.Repair(ctx))
	_, conflict := c.Update(ctx, func(tx *cache.Tx) error {
		check(drain(people.In(tx).Find(ctx, byTag, named)))
		must(people.Put(ctx, personKey(2), row))
		return tx.Put(cache.K("report", ""), nil)
	}, cache.MaxAttempts(1))
	wantError(t, "Update", conflict, cache.ErrConflict)
	errs := []error{conflict}
	for entry, err := range c.RangeScan(ctx, cache.PrimaryPrefix(cache.TablePrefix+"e")) {
		check(err)
		for range 200 {
			must(c.Get(ctx, entry.Key))
		}
		errs = append(errs, second(c.Delete(ctx, entry.Key, cache.IfVersion(1))))
	}

	shown := map[string]string{
		"errors":          fmt.Sprint(errs),
		"hot keys":        fmt.Sprint(must(c.Admin().HotKeys(ctx, 100))),
		"slow operations": fmt.Sprint(must(c.Admin().SlowOps(ctx, 1000))),
	}
	check(c.Close())
	shown["audit records"] = strings.Join(auditLines(t, auditDir), "")
	if strings.Contains(logged.String(), secret) { // the log is rate-limited, so it need not name the row
		t.Errorf("the log shows an indexed field: %.2000s", &logged)
	}
	for what, text := range shown {
		if strings.Contains(text, secret) || !strings.Contains(text, personKey(1).String()) {
			t.Errorf("the %s show an indexed field, or do not name its row: %.2000s", what, text)
		}
	}
	for _, line := range auditLines(t, auditDir, `"applied"`) {
		if strings.Count(line, personKey(1).String()) > 1 {
			t.Errorf("a write lists its row twice: %s", line)
		}
	}
}
