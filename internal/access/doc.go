// Package access implements access control: roles with rules over ranges of keys, tokens, and the permissions that they give a
// principal. It is pure: no clock, no disk, no network.
//
// A Policy holds all roles and tokens at one moment, and is immutable. A Grant holds what a set of roles allows under one Policy, as
// ordered, disjoint spans of keys. Checking a key costs one binary search. Checking a range also visits each span that it overlaps.
//
// Invariants:
//
//   - Access is refused unless a rule allows it. A rule that denies access overrides all rules that allow it.
//   - The secret of a token is never stored, only its SHA-256 hash.
//   - One unreadable record makes the whole Policy unreadable, because a skipped role could be the one that denies access.
//
// Locks: Policy.mu, a leaf, protects the cache of the Grants that combine several roles.
package access
