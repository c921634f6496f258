package reads

import (
	"cmp"
	"slices"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication/internal/kvfsm"
)

// withSharers widens match, if it selects an unresolved transaction with shared adds (logentry.SharedAdd), to select all such
// transactions of the shard. Their sums build on one another, so a view needs all their outcomes together.
func (v *View) withSharers(shard base.ShardID, match func(kvfsm.PreparedTxn) bool) (_ func(kvfsm.PreparedTxn) bool, widened bool) {
	if !slices.ContainsFunc(v.locked[shard], func(t kvfsm.PreparedTxn) bool {
		_, known := v.outcomes[txnKey{shard, t.Txn}]
		return t.Shares() && !known && match(t)
	}) {
		return match, false
	}
	return func(t kvfsm.PreparedTxn) bool { return t.Shares() || match(t) }, true
}

// hideOrphans treats a committed transaction as undecided if it is an orphan: one of its sums includes an add that the view does not
// show. Otherwise the view would show a part of that add's transaction without the rest. The missing add was decided after the read
// began, and so was every add that builds on it, which makes the older state a valid result. For the other committed transactions,
// hideOrphans records the resulting sums in v.sums.
func (v *View) hideOrphans(shard base.ShardID) error {
	type committed struct {
		kvfsm.PreparedTxn
		kvfsm.Decision
	}
	var all []committed
	for _, t := range v.locked[shard] {
		if d := v.outcomes[txnKey{shard, t.Txn}]; t.Shares() && d.At != 0 {
			all = append(all, committed{t, d})
		}
	}
	slices.SortFunc(all, func(a, b committed) int { return cmp.Compare(a.At, b.At) })
	shown := map[base.Key]base.Version{}
	for _, t := range all {
		orphan := false
		for add := range t.SharedAdds(t.Decision) {
			if _, known := shown[add.Key]; !known {
				rec, err := v.snap.Get(shard, add.Key)
				if err != nil {
					return err
				}
				shown[add.Key] = rec.Version
			}
			orphan = orphan || add.Version > shown[add.Key]
		}
		if orphan {
			v.outcomes[txnKey{shard, t.Txn}] = kvfsm.Decision{}
			continue
		}
		for add := range t.SharedAdds(t.Decision) {
			if t.At > shown[add.Key] {
				if v.sums == nil {
					v.sums = map[base.Key]base.Item{}
				}
				put := add.Put(t.WriteOf(add.Key))
				shown[add.Key], v.sums[add.Key] = t.At, v.committedItem(&put, t.At)
			}
		}
	}
	return nil
}
