package main

import "sync"

// groupCommit gives a store with one writer the benefit of a shared sync: the writes of all clients are committed together.
type groupCommit[T any] struct {
	commit func([]T) error

	committing sync.Mutex // held by the client that commits a batch
	mu         sync.Mutex // protects next
	next       *batch[T]
}

// batch is writes that wait for one commit.
type batch[T any] struct {
	writes []T
	once   sync.Once
	err    error
}

// join adds a write to the next batch, and waits for its commit. The batch stays open while the one before is committing.
func (g *groupCommit[T]) join(write T) error {
	g.mu.Lock()
	if g.next == nil {
		g.next = &batch[T]{}
	}
	b := g.next
	b.writes = append(b.writes, write)
	g.mu.Unlock()
	b.once.Do(func() {
		g.committing.Lock()
		defer g.committing.Unlock()
		g.mu.Lock()
		g.next = nil
		g.mu.Unlock()
		b.err = g.commit(b.writes)
	})
	return b.err
}
