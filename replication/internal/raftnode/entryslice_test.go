package raftnode

import "testing"

func TestEntrySliceIsDragonboats(t *testing.T) {
	if defaultEntrySlice <= entrySlice {
		t.Errorf("dragonboat makes room for %d entries by itself: setEntrySlice is of no use any more", defaultEntrySlice)
	}
}
