package eviction

import "slices"

const (
	// A candidate is large from a largeShare-th of the bound.
	largeShare = 64
	// maxMisfits bounds how many large candidates a plan evicts in place of older ones.
	maxMisfits = 16
)

// plan selects the victims of one round. The zero plan selects none.
type plan struct {
	limit  int64    // the bound; larger candidates are evicted
	cutoff uint64   // the highest rank to evict
	tags   []uint64 // of large candidates that are evicted even if they are used meanwhile
}

func (p plan) empty() bool { return p.limit == 0 }

func (p plan) large(s sample) bool { return s.bytes >= p.limit/largeShare }

// forces reports whether a candidate is evicted however recently it was used.
func (p plan) forces(s sample) bool {
	return !p.empty() && (s.bytes > p.limit || p.large(s) && slices.Contains(p.tags, tagOf(s.rank)))
}

func (p plan) evicts(s sample) bool { return s.rank <= p.cutoff || p.forces(s) }

// planOf keeps the newest target bytes, but no more than limit. A candidate that does not fit is evicted alone, without the
// older ones. An urgent plan forces all its large victims, because a primary in constant use always outruns a cutoff.
// planOf sorts samples.
func planOf(samples []sample, target, limit int64, urgent bool) plan {
	p := plan{limit: limit}
	slices.SortFunc(samples, newestFirst)
	var kept int64
	for _, s := range samples {
		switch {
		case kept >= target || len(p.tags) >= maxMisfits:
			p.cutoff = max(p.cutoff, s.rank)
			if urgent && p.large(s) && len(p.tags) < largeShare {
				p.tags = append(p.tags, tagOf(s.rank))
			}
		case s.bytes > limit: // it needs no tag
		case kept+s.bytes > limit:
			p.tags = append(p.tags, tagOf(s.rank))
		default:
			kept += s.bytes
		}
	}
	return p
}
