package standby

import (
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Origin is the first state of a restored or recovered directory, for its first start as a site of a pair.
type Origin []byte

// ArchiveOrigin returns the Origin of a restore from an archive. Only the latest point with the same shards can become a standby.
func ArchiveOrigin(from *archiver.Restore, canFollow bool) Origin {
	st := restoredState(from)
	st.Newcomer = restored
	if canFollow {
		st.Newcomer = current
	}
	return st.encode()
}

// CopyOrigin returns the Origin of a backup or a recovery.
func CopyOrigin(from replication.FormerSite) Origin {
	was, _ := decodeState(from.State) // a damaged state has no phase, so its copy gets no role
	return was.copied(from.Lineage, from.Version, from.Exact).encode()
}

// InstallRestored stores the first state in a restored store that is not running.
func (o Origin) InstallRestored(store *storage.Store, paired bool) error {
	st, err := decodeState(o)
	if err != nil {
		return err
	}
	st.Confined = &confinement{}
	if paired {
		return Origin(st.encode()).Install(store)
	}
	return replication.StoreSite(store, st.outsidePair().encode())
}
