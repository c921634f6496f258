package placement

import "slices"

// Successors returns up to most nodes that follow the node of in ID order, wrapping around at the end.
func Successors(all []string, of string, most int) []string {
	all = slices.Sorted(slices.Values(all))
	at, found := slices.BinarySearch(all, of)
	next := slices.Concat(all[at:], all[:at])
	if found {
		next = next[1:]
	}
	return next[:min(len(next), most)]
}
