package cachectl

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
)

// rangeCount is the number of keys in a range. Count is nil if they could not be counted.
type rangeCount struct {
	Count     *int `json:"count,omitempty"`
	Truncated bool `json:"count_truncated,omitempty"` // counting ran out of time, so Count is a lower bound
}

// maxCountTime bounds how long counting delays a real deletion.
const maxCountTime = 5 * time.Second

// deleteRange implements del --range.
func (o *delFlags) deleteRange(ctx context.Context, c *call, cl *client.Client, primary string, opts []cache.WriteOption) error {
	var counted rangeCount
	var err error
	if o.dryRun {
		counted, err = o.countRange(ctx, c, cl, primary)
	} else {
		// The count is optional: a token may be allowed to write the range but not to read it.
		limited, cancel := context.WithTimeout(ctx, min(maxCountTime, c.timeout))
		counted, _ = o.countRange(limited, c, cl, primary)
		cancel()
		err = cl.DeleteRange(ctx, cache.Primary(primary).Prefix(o.prefix), opts...)
	}
	if err != nil {
		return err
	}
	verb, keys, scope := "would delete", "all keys", "primary "+keyWord(primary)
	if !o.dryRun {
		verb, c.applied = "deleted", true
		surviveBrokenPipe()
	}
	if counted.Count != nil {
		keys = plural(*counted.Count, "key")
	}
	if counted.Truncated {
		keys = "at least " + keys
	}
	if o.prefix != "" {
		scope += " with prefix " + keyWord(o.prefix)
	}
	return c.say(struct {
		OK     bool `json:"ok"`
		DryRun bool `json:"dry_run"`
		rangeCount
	}{true, o.dryRun, counted}, "%s %s of %s\n", verb, keys, scope)
}

// countRange asks the server for a dry run, which also checks the permissions. Older servers reject the parameter without
// deleting anything, and the keys are then counted with a scan.
func (o *delFlags) countRange(ctx context.Context, c *call, cl *client.Client, primary string) (rangeCount, error) {
	query := url.Values{"primary": {primary}, "all": {"true"}}
	if o.prefix != "" {
		query = url.Values{"primary": {primary}, "prefix": {o.prefix}}
	}
	counted, _, err := ask[rangeCount](ctx, c, http.MethodDelete, "/api/kv?"+query.Encode()+"&dry_run=true", nil)
	if f, ok := errors.AsType[*failure](err); !ok || f.Code != "invalid" {
		return counted, err
	}
	n := 0
	for _, err := range cl.RangeScan(ctx, cache.Primary(primary).Prefix(o.prefix), cache.KeysOnly()) {
		if err != nil {
			return rangeCount{}, err
		}
		n++
	}
	return rangeCount{Count: &n}, nil
}
