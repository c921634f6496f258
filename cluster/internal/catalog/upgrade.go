package catalog

import (
	"math"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// upgradePrimary names the record of the latest decision to finalize. Releases up to 0.2.0 ignore it.
const upgradePrimary = "upgrade"

func upgradeKey() base.Key { return base.K(upgradePrimary, "") }

func encodeUpgrade(format uint32) []byte {
	return wire.AppendUvarint([]byte{recordVersion}, uint64(format))
}

func decodeUpgrade(buf []byte) (uint32, error) {
	return decode("upgrade", buf, recordVersion, func(*uint32) string { return "" }, func(r *wire.Reader) uint32 {
		return uint32(r.Number(math.MaxInt32))
	})
}

// DecidedFormat returns the format that the cluster uses, or has decided to move to.
func (s *State) DecidedFormat() uint32 { return max(s.settings.Format, s.upgrade) }

// DecideFormat records the decision to move to a format, before any directory is marked with it. nodes lists the nodes that have
// agreed. The error wraps base.ErrConflict if another node has joined since.
func (s *State) DecideFormat(format uint32, nodes []string) ([]base.Write, error) {
	if err := s.checkFounded(); err != nil || s.DecidedFormat() >= format {
		return nil, err
	}
	if err := s.checkOnlyMembers(nodes); err != nil {
		return nil, err
	}
	return s.change().put(upgradeKey(), encodeUpgrade(format)).done(), nil
}
