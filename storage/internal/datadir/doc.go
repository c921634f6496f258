// Package datadir tells what a directory is before a store opens it: the data directory of a node, with its identity; a new one; or
// something that a start would spoil, such as a backup or a part of a copy. It starts no goroutines and holds no locks.
package datadir
