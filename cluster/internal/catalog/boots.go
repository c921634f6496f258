package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Boots lists boot numbers of a data directory, in increasing order. A directory takes a new boot number at each start and
// periodically, saves it locally, and then registers it in the catalog. An outdated copy of the directory does not know the
// latest registered number, and is detected that way.
//
// The first element is the newest number that is known to be registered. The others were taken later, and may be registered too.
type Boots []uint64

// knows reports whether boot is in b, or is older than all numbers in b.
func (b Boots) knows(boot uint64) bool {
	return len(b) > 0 && boot <= b[0] || slices.Contains(b, boot)
}

// Boot returns the newest number that was registered for a directory; 0 if none was.
func (s *State) Boot(directory string) uint64 { return s.boots[directory] }

// IsOutdatedDirectory reports whether the catalog has a boot number for directory that is unknown to boots. That means that the directory is
// an outdated copy, or that another process is running on a copy of it.
func (s *State) IsOutdatedDirectory(directory string, boots Boots) bool {
	boot := s.Boot(directory)
	return boot != 0 && !boots.knows(boot)
}

// RegisterBoot records the newest boot number of a member's directory. The same change deletes the numbers of directories that
// belong to no member.
//
// The error wraps base.ErrInUse if the directory is outdated (see IsOutdatedDirectory), base.ErrNotFound if the node is unknown, and
// base.ErrInvalid if the node was removed or has another directory.
func (s *State) RegisterBoot(node, directory string, boots Boots) ([]base.Write, error) {
	have, err := s.member(node)
	switch {
	case err != nil:
		return nil, err
	case have.Directory != directory:
		return nil, invalid("node %q has a different data directory and must join first", node)
	case s.IsOutdatedDirectory(directory, boots):
		return nil, fmt.Errorf("%w: the cluster has seen a later start of the data directory of node %q", base.ErrInUse, node)
	case len(boots) == 0 || s.Boot(directory) >= boots[len(boots)-1]:
		return nil, nil
	}
	b := s.change().put(bootKey(directory), encodeBoot(boots[len(boots)-1]))
	current := make(map[string]bool, len(s.nodes))
	for i := range s.nodes {
		n := &s.nodes[i]
		current[n.Directory] = current[n.Directory] || n.Member()
	}
	removed := 0
	for _, old := range slices.Sorted(maps.Keys(s.boots)) {
		if !current[old] && removed < maxRemovedBoots {
			b.remove(bootKey(old))
			removed++
		}
	}
	return b.done(), nil
}

// maxRemovedBoots bounds the deletions of one RegisterBoot, to stay far below the batch limit. Later calls delete the rest.
const maxRemovedBoots = 100

func bootKey(directory string) base.Key { return base.K(bootPrimary, directory) }

func encodeBoot(boot uint64) []byte { return wire.AppendUvarint([]byte{recordVersion}, boot) }

func decodeBoot(buf []byte) (uint64, error) {
	fault := func(boot *uint64) string {
		if *boot == 0 {
			return "the number is 0"
		}
		return ""
	}
	return decode("boot record", buf, recordVersion, fault, (*wire.Reader).Uvarint)
}
