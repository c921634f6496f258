package harness

import (
	"context"
	"math/rand/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node"
)

// contendedLists returns a choice of lists in which the first is hot.
func contendedLists(names []string) []string {
	choice := []string{names[1], names[2]}
	for range 14 {
		choice = append(choice, names[0])
	}
	return choice
}

// updatePipelined runs an Update that is mostly pipelined, and sometimes has a request ID.
func (l *ListLoad) updatePipelined(ctx context.Context, rng *rand.Rand, n *node.Node, ops []ListOp) error {
	opts := base.TxOptions{Pipelined: rng.IntN(16) > 0}
	if rng.IntN(2) == 0 {
		opts.RequestID = base.NewRequestID()
	}
	guessed := false
	_, err := n.Update(ctx, func(tx *node.Tx) error {
		items, err := tx.MultiGet([]base.Key{listKey(ops[0].Key)})
		if err != nil {
			return err
		}
		guessed = items[0].Version == base.PendingVersion
		return l.run(tx, ops)
	}, opts)
	if err == nil && guessed {
		l.guessed.Add(1)
	}
	return err
}
