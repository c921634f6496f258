package standby

import (
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Origin is the encoded site state of a restored or recovered directory. It takes effect when the directory first starts as a
// site of a pair.
type Origin []byte

// ArchiveOrigin returns the Origin of a restore from an archive. canFollow says whether the site could become a standby, which
// requires a restore to the latest point and with the same number of shards.
func ArchiveOrigin(from *archiver.Restore, canFollow bool) Origin {
	st := restoredState(from)
	st.Newcomer = restoredSite
	if canFollow {
		st.Newcomer = upToDateSite
	}
	return st.encode()
}

// CopyOrigin returns the Origin of a directory that was restored from a backup, or recovered after a quorum loss.
func CopyOrigin(from replication.FormerSite) Origin {
	was, _ := decodeState(from.State) // a corrupt state has no phase, so the new site becomes superseded
	return was.stateOfCopy(from.Lineage, from.Version, from.Exact).encode()
}

// InstallRestored writes the initial site state into a restored store that is not running. paired says whether the store will
// start as a site of a pair.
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
