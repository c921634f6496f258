// Package base holds the types that every other package of the cache shares:
// keys, versions, items, ranges, errors, request ids, limits and the clock.
//
// It imports no package of this module except wire, and keeps no state. The root package re-exports most of its types by alias, so
// users read the doc comments here.
package base
