package server

import (
	"context"
	"strings"
	"unicode/utf8"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/strictjson"
)

// keyParts are the unescaped parts of a key, which responses carry next to the joined form.
type keyParts struct {
	Primary   *string `json:"primary,omitempty"`
	Secondary *string `json:"secondary,omitempty"`
}

// partsOf returns the parts of key. It omits both for the zero key, and if JSON would alter one of them.
func partsOf(key cache.Key) keyParts {
	if key.IsZero() || !utf8.ValidString(key.Primary) || !utf8.ValidString(key.Secondary) {
		return keyParts{}
	}
	return keyParts{&key.Primary, &key.Secondary}
}

// setKey names the key that an error is about.
func setKey(e *errorJSON, key cache.Key) {
	parts := partsOf(key)
	e.Key, e.Primary, e.Secondary = key.String(), parts.Primary, parts.Secondary
}

// warning says how the bounds of a range were split if they are ambiguous, or is empty.
func (q *query) warning() string {
	var found []string
	for _, name := range []string{"start", "end"} {
		if w := strictjson.SplitWarning(q.get(name)); w != "" {
			found = append(found, name+": "+w+". ")
		}
	}
	if found == nil {
		return ""
	}
	return strings.Join(found, "") + "If the primary contains colons, use from_primary and to_primary, or write its colons as %253A in the URL"
}

// warned is an error whose response also carries a warning.
type warned struct {
	error
	warning string
}

func (w warned) Unwrap() error { return w.error }

// These types add keyParts to the library's types that have a key.
type (
	hotKeyJSON struct {
		cache.HotKey
		keyParts
	}
	slowOpJSON struct {
		cache.SlowOp
		keyParts
	}
	differenceJSON struct {
		cache.Difference
		keyParts
	}
	comparisonJSON struct {
		cache.Comparison
		Differences []differenceJSON `json:"differences"`
	}
	reportJSON struct {
		cache.NodeReport
		HotKeys []hotKeyJSON `json:"hotkeys,omitempty"`
		SlowOps []slowOpJSON `json:"slow,omitempty"`
	}
)

func newHotKeyJSON(k cache.HotKey) hotKeyJSON { return hotKeyJSON{k, partsOf(k.Key)} }
func newSlowOpJSON(o cache.SlowOp) slowOpJSON { return slowOpJSON{o, partsOf(o.Key)} }

func newComparisonJSON(c cache.Comparison) comparisonJSON {
	return comparisonJSON{c, mapEach(c.Differences, func(d cache.Difference) differenceJSON { return differenceJSON{d, partsOf(d.Key)} })}
}

// nodeReports returns the entries of GET /api/cluster/reports.
func nodeReports(a admin, ctx context.Context, n int) ([]reportJSON, error) {
	reports, err := a.Reports(ctx, n)
	return mapEach(reports, func(r cache.NodeReport) reportJSON {
		return reportJSON{r, mapEach(r.HotKeys, newHotKeyJSON), mapEach(r.SlowOps, newSlowOpJSON)}
	}), err
}
