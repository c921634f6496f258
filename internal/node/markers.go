package node

import (
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// findsMarker reports whether items is the result of a loader's lookup that found a not-found marker. Loaders of all releases read a key
// and its lease key in one MultiGet. The first item is then absent, and the second one holds the marker.
func findsMarker(items []base.Item) bool {
	return len(items) == 2 && !items[0].Exists() && string(items[1].Value) == base.LeaseNotFound && items[1].Key == base.LeaseKey(items[0].Key)
}

// dropOutdatedMarker deletes a not-found marker, and replaces *marker with an absent item, if key may have had a value since the
// marker was written. The write of that value cannot delete the marker itself, because the two keys are usually on different shards.
func (n *Node) dropOutdatedMarker(ctx context.Context, key base.Key, marker *base.Item) error {
	if absent, err := n.host.StayedAbsent(ctx, key, marker.Version); err != nil || absent {
		return err
	}
	drop := base.Write{Kind: base.WriteDelete, Key: marker.Key, Cond: base.Cond{Kind: base.CondVersion, Version: marker.Version}}
	_, _ = n.host.Write(ctx, &drop, base.RequestID{}) // if the failure persists, the loader's next write of that key reports it
	*marker = base.Item{Key: marker.Key}
	return nil
}
