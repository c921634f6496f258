package membership

import (
	"math/rand/v2"
	"slices"
	"time"
)

// maxBoots is the number of boots in a membership: so many starts in a row may fail to reach the catalog.
const maxBoots = 64

// bootSpread is the greatest step between boot numbers. The step is random, so that two copies of a
// directory that start at the same moment get different ones.
const bootSpread = 1 << 20

// KnownBoots returns the boot numbers that the catalog may have.
func (m *Membership) KnownBoots() []uint64 {
	if len(m.Boots) == 0 && m.Boot != 0 { // written by the first release
		return []uint64{m.Boot}
	}
	return m.Boots
}

// NextBoot gives the directory a new boot number, which has to be saved before it is
// registered.
func (m *Membership) NextBoot(now time.Time) {
	m.Boots = m.KnownBoots()
	m.Boot = max(m.Boot, uint64(max(now.UnixMicro(), 0))) + 1 + rand.Uint64N(bootSpread)
	m.Boots = append(slices.Clone(m.Boots), m.Boot)
	if len(m.Boots) > maxBoots { // the first is in the catalog, and one of the next may be: its answer may have been lost
		m.Boots = slices.Delete(m.Boots, maxBoots/2, maxBoots/2+1)
	}
}

// Confirm records that a boot is in the catalog.
func (m *Membership) Confirm(boot uint64) {
	m.Boots = slices.DeleteFunc(slices.Clone(m.Boots), func(b uint64) bool { return b < boot })
}
