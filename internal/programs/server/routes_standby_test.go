package server

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// standbyAdmin reports the status of a standby with leader zones.
type standbyAdmin struct{ admin }

func (standbyAdmin) StandbyStatus(context.Context) (cache.StandbyStatus, error) {
	return cache.StandbyStatus{Role: cache.SiteStandby, Lag: 1500 * time.Millisecond}, nil
}

func (standbyAdmin) LeaderZones(context.Context) ([]string, error) { return []string{"<b>", "a"}, nil }

func asStandby(s *server) {
	s.role = func() cache.SiteRole { return cache.SiteStandby }
	s.admin = standbyAdmin{s.admin}
}

func TestClientReadsFromAStandbyOnlyOnRequest(t *testing.T) {
	standby, primary, key := newAPI(t, asStandby), newAPI(t, nil), cache.K("k", "")
	standby.put(key, "old")
	primary.put(key, "new")
	for reads, want := range map[bool]string{false: "new", true: "old"} {
		item, err := newClient(t, client.Options{StandbyReads: reads}, standby.url, primary.url).Get(t.Context(), key)
		if err != nil || string(item.Value) != want {
			t.Errorf("StandbyReads %v: %q, %v", reads, item.Value, err)
		}
	}
	// Clients of earlier releases know only the code.
	refused := standby.do(http.MethodPut, pathOfKey(key), "", httperr.RequireHeader, "primary")
	if !wantError(t, refused, http.StatusServiceUnavailable, "unavailable", "not_applied").Standby {
		t.Error("the error is not marked")
	}
	refusing := newAPI(t, func(s *server) { s.store = &failing{err: cache.ErrStandby} })
	if _, err := newClient(t, client.Options{StandbyReads: true}, refusing.url).Put(t.Context(), key, nil); !errors.Is(err, cache.ErrStandby) {
		t.Errorf("a write: %v", err)
	}
}

func TestStandbyRoutes(t *testing.T) {
	a := newAPI(t, asStandby)
	a.want(http.StatusServiceUnavailable, a.do(http.MethodGet, "/readyz", ""))
	a.want(http.StatusOK, a.do(http.MethodGet, "/readyz?standby=ok", ""))
	a.want(http.StatusOK, a.do(http.MethodGet, "/api/cluster/standby", ""))
	for _, body := range []string{
		`{}`, `{"action":"Promote"}`, `{"action":"demote","force":true}`, `{"action":"promote","force":true,"to":""}`,
		`{"action":"promote","to":"2027-01-01T00:00:00Z"}`, `{"action":"demote"}`, // there is no archive
	} {
		a.want(http.StatusBadRequest, a.do(http.MethodPost, "/api/cluster/standby", body))
	}
}

func TestConsoleShowsRoleAndZones(t *testing.T) {
	testkit.CITier(t)
	drive(t, newAPI(t, asStandby), "overview", `
		see((await until(() => $('.banner'))).textContent);
		see((await until(() => all('p').find((p) => p.textContent.startsWith('Leader zones')))).textContent);`,
		"Standby: lag 1.5 s. Writes go to the primary.", "Leader zones: <b>, then a")
}
