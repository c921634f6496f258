// Package harness loads a cache with concurrent clients, records the history of their calls and results, and checks it:
//
//   - linear.go checks linearizability: each key behaves like a register on which every operation takes effect at one moment
//     between its call and its return.
//   - session.go checks cheaper rules, whose failures say which rule was violated.
//   - lists.go checks strict serializability, with transactions that append to lists and read them.
//
// The checkers do not depend on how the cache is built, because the test supplies a Client. They assume that every put has a
// unique value, that the keys were absent before the history began, and that no other client writes them.
package harness
