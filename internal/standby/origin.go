package standby

import (
	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// Origin is the first state of a restored or recovered directory, for its first start as a site of a pair.
type Origin []byte

// noReplay is the refusal of a copy that can be neither the primary nor a standby.
const noReplay = "its data is a copy of a site that was not the primary, and replay cannot continue from it"

// ArchiveOrigin returns the Origin of a restore from an archive. Only the latest point with the same shards can become a standby.
func ArchiveOrigin(from *archiver.Restore, canFollow bool) Origin {
	st := restoredState(from)
	st.Newcomer = restored
	if canFollow {
		st.Newcomer = current
	}
	return st.encode()
}

// CopyOrigin returns the Origin of a backup or a recovery. Only the copy of a primary may become the primary by itself.
func CopyOrigin(from replication.FormerSite) Origin {
	was, err := decodeState(from.State)
	st := state{Phase: following, Lineage: from.Lineage, Position: from.Version, Newcomer: restored, Delay: was.Delay, Requests: was.Requests}
	switch {
	case err == nil && was.Origin != nil: // no archive knows its own lineage
		st = *was.Origin
	case err == nil && was.Phase == primary:
	case err == nil && was.replays() && from.Exact && !was.Takeover:
		st = was
		st.enter(following)
		st.Drill = false
	default:
		if was.replays() {
			st.Lineage, st.Position = was.Lineage, was.Position
		}
		st.Phase = superseded
		st.Refusal = noReplay
	}
	return st.encode()
}

// InstallRestored stores the first state in a restored store that is not running. Outside a pair, the site is a primary that
// remembers its origin. Its data may then change, so it cannot become a standby any more.
func (o Origin) InstallRestored(store *storage.Store, paired bool) error {
	st, err := decodeState(o)
	if err != nil {
		return err
	}
	st.Confined = &confinement{}
	if paired {
		return Origin(st.encode()).Install(store)
	}
	if st.Newcomer == "" {
		st.enter(superseded)
		st.Refusal = noReplay
	}
	st.Newcomer = restored
	return replication.StoreSite(store, state{Phase: primary, Origin: &st}.encode())
}
