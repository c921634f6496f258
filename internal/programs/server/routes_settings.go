package server

import (
	"context"
	"fmt"
	"net/http"

	"github.com/distributedcache/cache"
)

// settingsJSON is the body of /api/cluster/settings. In a request, nil LeaderZones stay as they are.
type settingsJSON struct {
	cache.ClusterSettings
	LeaderZones []string `json:"leader_zones"`
}

// readSettings answers GET /api/cluster/settings.
func readSettings(a admin, ctx context.Context) (settingsJSON, error) {
	zones, err := a.LeaderZones(ctx) // first, because without a quorum Settings waits until ctx ends
	if err != nil {
		return settingsJSON{}, err
	}
	settings, err := a.Settings(ctx)
	return settingsJSON{settings, orEmpty(zones)}, err
}

// changeSettings answers POST /api/cluster/settings, whose body has the settings to change, with all of them.
func (s *server) changeSettings(ctx context.Context, r *http.Request, to *settingsJSON) (any, error) {
	a := s.adminOf(r)
	if to.LeaderZones != nil {
		if err := a.SetLeaderZones(ctx, to.LeaderZones); err != nil {
			return nil, err
		}
		if to.ClusterSettings == (cache.ClusterSettings{}) {
			return readSettings(a, ctx)
		}
	}
	settings, err := a.ChangeSettings(ctx, to.ClusterSettings)
	if err != nil && to.LeaderZones != nil {
		err = fmt.Errorf("the leader zones were set, but changing the other settings failed: %w", err)
	}
	if err != nil {
		return nil, err
	}
	zones, err := a.LeaderZones(ctx)
	return settingsJSON{settings, orEmpty(zones)}, err
}
