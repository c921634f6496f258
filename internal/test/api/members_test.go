package api_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/test/cachetest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMembersStandalone(t *testing.T) {
	labels := map[string]string{"api": "host:80"}
	c := cachetest.Open(t, cache.Options{NodeID: "only", Labels: labels})
	labels["api"] = "changed by the caller"
	c.Members()[0].Labels["api"] = "changed in a result"
	got := c.Members()
	if len(got) != 1 || got[0].ID != "only" || !got[0].Self || !got[0].Serving || got[0].Started.IsZero() || got[0].Labels["api"] != "host:80" {
		t.Errorf("members: %+v", got)
	}
	for name, value := range map[string]string{"": "x", "line": "a\nb", "long": strings.Repeat("x", 513)} {
		if err := c.SetLabel(name, value); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("SetLabel(%q): %v", name, err)
		}
		if _, err := cache.Open(cache.Options{Labels: map[string]string{name: value}}); !errors.Is(err, cache.ErrInvalid) {
			t.Errorf("Open with label %q: %v", name, err)
		}
	}
	if err := c.Close(); err != nil || c.Members()[0].Serving {
		t.Errorf("after Close: %+v, %v", c.Members(), err)
	}
}

func TestMembersShareLabels(t *testing.T) {
	testkit.CITier(t)
	if testkit.Simulate(t, TestMembersShareLabels) {
		return
	}
	first, second, third := cachetest.NewNetwork(t).Three()
	time.Sleep(5 * time.Second)
	own := func(c *cache.Cache) (at int) {
		for !c.Members()[at].Self {
			at++
		}
		return at
	}
	for _, value := range []string{"host:80", ""} {
		if err := second.SetLabel("api", value); err != nil {
			t.Fatal(err)
		}
		time.Sleep(300 * time.Millisecond)
		want := second.Members()[own(second)]
		if want.Labels["api"] != value || !want.Serving || want.Started.IsZero() {
			t.Fatalf("the node sees itself as %+v", want)
		}
		if want.Self = false; value == "" {
			want.Labels = nil
		}
		for _, c := range []*cache.Cache{first, third} {
			if got := c.Members()[own(second)]; !reflect.DeepEqual(got, want) {
				t.Errorf("another node sees %+v, want %+v", got, want)
			}
		}
	}
	at := own(third)
	if err := third.Close(); err != nil {
		t.Fatal(err)
	}
	time.Sleep(time.Second)
	if first.Members()[at].Serving || third.Members()[at].Serving {
		t.Errorf("a closed node is serving: %+v", first.Members())
	}
}
