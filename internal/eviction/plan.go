package eviction

import "slices"

const (
	// A candidate for eviction (a primary, or an item of a large primary) is large if it takes at least 1/largeShare of the bound.
	largeShare = 64
	// maxMisfits bounds how many large candidates a plan evicts because they do not fit, in place of older ones.
	maxMisfits = 16
)

// plan selects the victims of one round. The zero plan selects none.
type plan struct {
	limit  int64    // the rule's bound; a candidate that exceeds it is always evicted
	cutoff uint64   // candidates up to this rank are evicted; see rankOf
	tags   []uint64 // identify the large candidates to evict even if they are used meanwhile; see tagOf
}

func (p plan) empty() bool { return p.limit == 0 }

func (p plan) large(s sample) bool { return s.bytes >= p.limit/largeShare }

// forces reports whether a candidate is evicted however recently it was used.
func (p plan) forces(s sample) bool {
	return !p.empty() && (s.bytes > p.limit || p.large(s) && slices.Contains(p.tags, tagOf(s.rank)))
}

func (p plan) evicts(s sample) bool { return s.rank <= p.cutoff || p.forces(s) }

// planOf returns a plan that keeps the most recently used target bytes, but no more than limit. A candidate that would exceed limit
// is evicted by itself, so that older ones can stay. An urgent plan evicts its large victims even if they are used again, because a
// primary in constant use would otherwise always be newer than the cutoff. planOf sorts samples.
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
		case s.bytes > limit: // forces evicts it without a tag
		case kept+s.bytes > limit:
			p.tags = append(p.tags, tagOf(s.rank))
		default:
			kept += s.bytes
		}
	}
	return p
}
