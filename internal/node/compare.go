package node

import (
	"cmp"
	"context"

	"github.com/distributedcache/cache/internal/base"
)

// CompareReplicas compares the replicas of all shards. With an error it returns the result so far.
func (n *Node) CompareReplicas(ctx context.Context) (result base.Comparison, err error) {
	err = n.manage(ctx, call{name: "compare"}, -1, n.begin, func() (err error) {
		if n.member == nil {
			return errStandalone()
		}
		ctx, release := n.life.Until(ctx)
		defer release()
		result, err = n.host.Checker.Compare(ctx)
		return cmp.Or(n.life.Err(), err)
	})
	for i, d := range result.Differences {
		if n.who != nil && n.who.MayRead(d.Key) != nil {
			result.Differences[i].Key = base.Key{}
		}
	}
	return result, err
}
