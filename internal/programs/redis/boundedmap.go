package redis

import (
	"container/list"
	"sync"
	"time"
)

// entryOverhead is the memory of an entry in a boundedMap besides its contents.
const entryOverhead = 192

// boundedMap holds scripts and cursors. It evicts the least recently used entries when it is full,
// and those that have not been used for its lifetime. It is safe for concurrent use.
type boundedMap[K comparable, V any] struct {
	limit    int
	lifetime time.Duration // 0 is unlimited

	mu      sync.Mutex
	entries map[K]*list.Element
	order   list.List // of *boundedEntry, most recently used first
	bytes   int
}

type boundedEntry[K comparable, V any] struct {
	key   K
	value V
	bytes int
	used  time.Time
}

func newBoundedMap[K comparable, V any](limit int, lifetime time.Duration) *boundedMap[K, V] {
	return &boundedMap[K, V]{limit: limit, lifetime: lifetime, entries: map[K]*list.Element{}}
}

func (m *boundedMap[K, V]) get(key K) (value V, found bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.evict()
	element := m.entries[key]
	if element == nil {
		return value, false
	}
	m.order.MoveToFront(element)
	entry := element.Value.(*boundedEntry[K, V])
	entry.used = now
	return entry.value, true
}

// put adds an entry unless the key is present.
func (m *boundedMap[K, V]) put(key K, value V, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.entries[key] == nil {
		m.bytes += bytes + entryOverhead
		used := m.evict()
		m.entries[key] = m.order.PushFront(&boundedEntry[K, V]{key, value, bytes + entryOverhead, used})
	}
}

func (m *boundedMap[K, V]) remove(key K) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if element := m.entries[key]; element != nil {
		m.drop(element)
	}
}

func (m *boundedMap[K, V]) drop(element *list.Element) {
	entry := m.order.Remove(element).(*boundedEntry[K, V])
	delete(m.entries, entry.key)
	m.bytes -= entry.bytes
}

// evict enforces the limits. It returns the current time if entries have a lifetime.
func (m *boundedMap[K, V]) evict() (now time.Time) {
	if m.lifetime > 0 {
		now = time.Now()
	}
	for m.order.Len() > 0 {
		oldest := m.order.Back().Value.(*boundedEntry[K, V])
		if m.bytes <= m.limit && now.Sub(oldest.used) <= m.lifetime {
			break
		}
		m.drop(m.order.Back())
	}
	return now
}

func (m *boundedMap[K, V]) clear() {
	m.mu.Lock()
	defer m.mu.Unlock()
	clear(m.entries)
	m.order.Init()
	m.bytes = 0
}
