package sololog

import "sync"

// queue has many producers and one consumer, which takes all items at once, in order. An item is
// available at once: the consumer never waits for more.
type queue[T any] struct {
	mu     sync.Mutex // protects what follows
	change sync.Cond  // signaled when items are added, or the queue is closed
	items  []T
	closed bool
}

func newQueue[T any]() *queue[T] {
	q := new(queue[T])
	q.change.L = &q.mu
	return q
}

// add appends an item. It returns false if the queue is closed. The caller must bound the number of items.
func (q *queue[T]) add(item T) bool {
	q.mu.Lock()
	closed, first := q.closed, len(q.items) == 0
	if !closed {
		q.items = append(q.items, item)
	}
	q.mu.Unlock()
	if first {
		q.change.Signal() // after unlocking, because take needs the lock as soon as it wakes
	}
	return !closed
}

// take waits for items and returns all, in order. The queue reuses the memory of spare. It returns
// false once the queue is closed and empty.
func (q *queue[T]) take(spare []T) ([]T, bool) {
	clear(spare)
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.items) == 0 && !q.closed {
		q.change.Wait()
	}
	items := q.items
	q.items = spare[:0]
	return items, len(items) > 0
}

// len returns how many items wait to be taken.
func (q *queue[T]) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items)
}

// close refuses new items. Those that were added before can still be taken.
func (q *queue[T]) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.change.Signal()
}
