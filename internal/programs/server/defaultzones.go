package server

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// parseDefaultZones reads --default-leader-zones.
func parseDefaultZones(list string) ([]string, error) {
	zones := flagvalue.List(list)
	for i, zone := range zones {
		if zone == "" || slices.Contains(zones[:i], zone) {
			return nil, fmt.Errorf("zone %q is empty or listed twice; expected names such as a,b", zone)
		}
	}
	return zones, nil
}

// applyDefaultZones sets the leader zones of a cluster that has none. It exists for installers, which have no token yet.
// It retries until ctx ends, because the first node of a zone may join later.
func applyDefaultZones(ctx context.Context, admin *cache.Admin, zones []string, log *slog.Logger) {
	if len(zones) == 0 {
		return
	}
	for delay := time.Second; ; delay = min(2*delay, 5*time.Minute) {
		current, err := admin.LeaderZones(ctx)
		if err == nil && len(current) == 0 {
			err = admin.SetLeaderZones(ctx, zones)
		}
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Warn("cannot apply --default-leader-zones yet", "error", err, "retry_in", delay)
		select {
		case <-time.After(delay):
		case <-ctx.Done():
			return
		}
	}
}
