package catalog

import (
	"fmt"
	"maps"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// Boots are numbers that a data directory has given itself, in rising order: the newest one
// that the catalog is known to have, then all that were tried since and may be there too. A
// directory takes a new number, and saves it, before it registers it.
type Boots []uint64

// knows reports whether a number is one of this directory's, or older than all.
func (b Boots) knows(boot uint64) bool {
	return len(b) > 0 && boot <= b[0] || slices.Contains(b, boot)
}

// Boot returns the newest number that was registered for a directory; 0 if none was.
func (s *State) Boot(directory string) uint64 { return s.boots[directory] }

// Behind reports whether a number was registered for a directory that the directory does
// not know: it is an older copy of that, or another process runs on a copy.
func (s *State) Behind(directory string, boots Boots) bool {
	boot := s.Boot(directory)
	return boot != 0 && !boots.knows(boot)
}

// RegisterBoot records the newest number of the directory of a member. The numbers of
// directories that are no member's any more go with it.
//
// The error wraps base.ErrInUse if the directory is behind, base.ErrNotFound if the node is unknown,
// and base.ErrInvalid if it was removed or has another directory.
func (s *State) RegisterBoot(node, directory string, boots Boots) ([]base.Write, error) {
	have, err := s.member(node)
	switch {
	case err != nil:
		return nil, err
	case have.Directory != directory:
		return nil, invalid("node %q has a different data directory and must join first", node)
	case s.Behind(directory, boots):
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

// maxRemovedBoots keeps a batch far below the limit of writes. The next one removes the rest.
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
