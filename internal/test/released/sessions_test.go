package released

import (
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/sessions"
	"github.com/distributedcache/cache/internal/test/cachetest"
)

// A session of 0.2.0 stays valid, and one that it has ended cannot be saved again.
func TestReleasedSessionKeys(t *testing.T) {
	c, ctx := cachetest.Open(t, cache.Options{}), t.Context()
	putFor(t, c, cache.K("session:ann", ""), "data", time.Hour)
	putFor(t, c, cache.K("session:bob", "ended"), "", time.Hour)
	store := sessions.New(c, "session:")
	if err := store.CommitCtx(ctx, "bob", []byte("late"), time.Now().Add(time.Hour)); err != nil {
		t.Fatal(err)
	}
	for token, want := range map[string]string{"ann": "data", "bob": ""} {
		if data, _, err := store.FindCtx(ctx, token); err != nil || string(data) != want {
			t.Errorf("%s: %q, %v", token, data, err)
		}
	}
}
