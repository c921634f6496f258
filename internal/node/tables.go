package node

import (
	"context"

	"github.com/distributedcache/cache/internal/indexes"
)

// Tables lists the indexed tables. The result shows no row, so it needs no permission on keys.
func (n *Node) Tables(ctx context.Context) ([]indexes.TableInfo, error) {
	return look(ctx, n, "tables", func() (tables []indexes.TableInfo, err error) {
		if err := n.beginRead(ctx); err != nil {
			return nil, err
		}
		err = n.host.View(ctx, n.cfg.Limits, 0, func(tx *Tx) (err error) {
			tables, err = indexes.List(tx)
			return err
		})
		return tables, err
	})
}
