// Package changes reports the changes of the shards to watches on any node.
//
// Each shard records a history of its changes in the ranges that are watched; see kvfsm.Machine. A watch reads these histories up to
// the resolved version, below which nothing is added any more. It merges them by version, and reports them. The node that serves a
// history keeps no state for a watch, and the watch keeps only its position. So after any fault, a watch resumes by repeating its
// query on any node that has a replica.
//
//	watch   one for each caller: reads the changes in its range, on the goroutine of its caller
//	lane    the part of a watch that covers one raft group
//	hub     one for each raft group with watches: a goroutine that learns of new changes, and wakes the affected watches
//	serve   reads the histories and items of this node, for its own watches and those of other nodes
//
// Lock order: Service.mu, then hub.mu. Nothing that blocks or takes another lock is called while hub.mu is held.
package changes
