package catalog

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"

	"github.com/distributedcache/cache/internal/base"
)

// The numbers of groups do not run out, however often shards get other groups: they begin anew, and no id of a replica
// is used twice with the same number.
func TestNumbersOfGroupsGoInRounds(t *testing.T) {
	testkit.CITier(t)
	s, err := Build(nil)
	change := func(writes []base.Write, e error) {
		t.Helper()
		if err = e; err == nil {
			s, err = s.preview(writes)
		}
		if err != nil {
			t.Fatalf("after regrouping %d, with %d as the next group: %v", s.Regrouping().Number, s.Regrouping().Next, err)
		}
	}
	on := []string{name(0), name(1), name(2)}
	change(s.Found(settings(maxGroupsPerNode+1), []NodeRecord{node(0), node(1), node(2)}, map[base.GroupID][]string{CatalogGroup: on[:1], base.FirstGroup: on}))
	change(s.EndRegrouping(1))
	if _, err := s.BeginRegrouping(maxGroupsPerNode + 1); !errors.Is(err, base.ErrInvalid) {
		t.Errorf("more groups than a node can run: %v", err)
	}
	highest := map[base.GroupID]uint64{}
	for i := range 520 { // each number twice
		change(s.BeginRegrouping(maxGroupsPerNode - i%2))
		targets := s.Regrouping().Targets
		for _, id := range targets {
			r, _ := s.Group(id)
			if r.Replicas[0].ID <= highest[id] {
				t.Fatalf("group %d has replica %d again, after %d", id, r.Replicas[0].ID, highest[id])
			}
			highest[id] = r.Next - 1
		}
		if i%5 == 0 {
			change(s.AbortRegrouping())
			change(s.EndRegrouping(s.Regrouping().Number))
			continue
		}
		if old := s.Serving()[0].Group; !old.Before(targets[0]) || targets[0].Before(old) {
			t.Fatalf("group %d does not count as newer than %d", targets[0], old)
		}
		change(s.DecideRegrouping(s.Regrouping().Number, 1, time.Now()))
		change(s.EndRegrouping(s.Regrouping().Number))
		change(s.DeleteEnded(time.Now().Add(time.Hour)))
	}
	if rounds := s.Regrouping().Number >> roundBits; rounds < 2 || !slices.ContainsFunc(s.Groups(), func(r GroupRecord) bool { return r.Next > 1<<roundBits }) {
		t.Errorf("%d rounds", rounds)
	}
}
