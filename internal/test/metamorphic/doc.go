// Package metamorphic runs one random history of operations against every configuration of the cache, and compares each result
// with that of a model. It has only test files.
package metamorphic
