package access

import "github.com/distributedcache/cache/internal/base"

// withLeases returns rules, extended so that what they allow on a key is also allowed on the lease that a loader keeps for that
// key. A lease reveals the name of its key, and can make the key appear absent. So a rule that covers only leases may deny access,
// but what it allows is dropped. derivedRules extends the denials to leases.
func withLeases(rules []Rule) []Rule {
	all := make([]Rule, 0, 2*len(rules))
	for _, r := range rules {
		if base.LoaderKeys.NamedBy(r.Range) {
			r.Allow = 0
		}
		all = append(all, r, Rule{Range: base.LeaseRange(r.Range), Allow: r.Allow &^ cacheWideRights})
	}
	return all
}

// widenForLeases enlarges a range by truncating its bounds to base.LeaseKeptBytes. The lease key of a longer primary keeps only
// that many bytes, followed by a hash, so only the lease range of the widened range is sure to include it.
func widenForLeases(r base.Range) base.Range {
	if _, single := r.SinglePrimary(); single {
		return r
	}
	if len(r.Start.Primary) > base.LeaseKeptBytes {
		r.Start = base.K(r.Start.Primary[:base.LeaseKeptBytes], "")
	}
	if len(r.End.Primary) > base.LeaseKeptBytes {
		r.End = base.PrimaryPrefix(r.End.Primary[:base.LeaseKeptBytes]).End
	}
	return r
}
