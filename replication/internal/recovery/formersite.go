package recovery

import (
	"strconv"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
	"github.com/distributedcache/cache/replication/internal/sololog"
	"github.com/distributedcache/cache/storage"
)

// FormerSite describes the site from which the data of a restored or recovered store came.
type FormerSite struct {
	State   []byte       // see kvfsm.Site
	Lineage uint32       // 0 if the site had no lineage
	Version base.Version // the store contains the writes up to approximately this version
	Exact   bool         // all shards are from the same moment
}

// LeaveSite calls MakeStandalone, and returns the site state and lineage that the store had before. cluster is the ID of the cluster
// from which the data came, and is empty for data from a standalone node.
func LeaveSite(store *storage.Store, cluster string) (FormerSite, error) {
	site, err := kvfsm.LoadSite(store.Space(0))
	if err != nil {
		return FormerSite{}, err
	}
	former := FormerSite{State: site.State, Lineage: site.Lineage, Exact: true}
	if cluster == "" {
		former.Lineage, err = sololog.StoredLineage(store)
	} else if site.Lineage == 0 {
		id, _ := strconv.ParseUint(cluster[:min(len(cluster), 8)], 16, 32) // the lineage is the start of the cluster ID; 0 means unknown
		former.Lineage = uint32(id)
	}
	if err == nil {
		err = sololog.EndLineage(store)
	}
	if err == nil {
		err = MakeStandalone(store)
	}
	if err != nil {
		return FormerSite{}, err
	}
	head, err := sololog.LoadHead(store)
	former.Version = head.Clock()
	if cluster == "" {
		former.Version = head.Reached()
	}
	return former, err
}
