package script

import (
	"math"
	"math/bits"
	"reflect"
	"slices"
)

// maxArrayBits bounds the integer keys that can be in the array part of a table.
const maxArrayBits = 26

// table is a Lua table: an array for the dense integer keys from 1, and a hash part whose collision
// chains run through its own entries.
//
// A Go map would be simpler. But scripts can observe the layout, through the order of pairs and the
// length of a list with holes, so hashing, placement and growth follow the rules of Redis' Lua.
type table struct {
	array    []value
	entries  []entry // none, or a power of two
	unused   int     // no entry at or above this index is unused
	meta     *table
	readOnly bool
}

// entry keeps its key when its value is removed, so that a traversal can continue from it.
type entry struct {
	key   value
	value value
	hash  uint32
	next  int32 // index of the next entry in the chain, or noEntry
}

const noEntry = -1

func (m *machine) newTable(arraySize, entries int) *table {
	m.charge(objectBytes)
	t := new(table)
	t.resize(m, arraySize, entries)
	return t
}

// powerOfTwo rounds n up to a power of two, except that 0 stays 0.
func powerOfTwo(n int) int {
	if n == 0 {
		return 0
	}
	return 1 << bits.Len(uint(n-1))
}

func hashOf(key value) uint32 {
	switch key := key.(type) {
	case nil, jsonNull:
		return 0
	case string:
		hash := uint32(len(key))
		for i := len(key) - 1; i >= 0; i-- {
			hash ^= hash<<5 + hash>>2 + uint32(key[i])
		}
		return hash
	case float64:
		if key == 0 { // of either sign
			return 0
		}
		raw := math.Float64bits(key)
		return uint32(raw) + uint32(raw>>32)
	case bool:
		if key {
			return 1
		}
		return 0
	}
	return uint32(reflect.ValueOf(key).Pointer())
}

// home returns the index at which the chain of a key starts.
func (t *table) home(key value, hash uint32) int32 {
	mask := uint32(len(t.entries) - 1)
	switch key.(type) {
	case string, bool:
		return int32(hash & mask)
	}
	return int32(hash % (mask | 1))
}

// arrayIndex returns the zero-based index of key, if it is an integer from 1 to size.
func arrayIndex(key value, size int) (int, bool) {
	n, ok := key.(float64)
	if !ok || n < 1 || n > float64(size) || n != math.Trunc(n) {
		return 0, false
	}
	return int(n) - 1, true
}

func (t *table) findEntry(key value) int32 {
	if len(t.entries) == 0 || key == nil {
		return noEntry
	}
	hash := hashOf(key)
	at := t.home(key, hash)
	for at != noEntry && (t.entries[at].hash != hash || t.entries[at].key != key) {
		at = t.entries[at].next
	}
	return at
}

// find returns where the value of key is stored, or nil.
func (t *table) find(key value) *value {
	if i, ok := arrayIndex(key, len(t.array)); ok {
		return &t.array[i]
	}
	if at := t.findEntry(key); at != noEntry {
		return &t.entries[at].value
	}
	return nil
}

func (t *table) get(key value) value {
	if stored := t.find(key); stored != nil {
		return *stored
	}
	return nil
}

func (t *table) at(i int) value {
	if 1 <= i && i <= len(t.array) {
		return t.array[i-1]
	}
	return t.get(float64(i))
}

func (t *table) set(m *machine, key, v value) { *t.place(m, key) = v }

func (t *table) setAt(m *machine, i int, v value) {
	m.step(1)
	if 1 <= i && i <= len(t.array) && !t.readOnly {
		t.array[i-1] = v
		return
	}
	t.set(m, float64(i), v)
}

// place returns where to store the value of key, adding the key if needed. The pointer is valid until the next call.
func (t *table) place(m *machine, key value) *value {
	m.checkWritable(t)
	if stored := t.find(key); stored != nil {
		return stored
	}
	if key == nil {
		m.fail("table index is nil")
	}
	if n, ok := key.(float64); ok && math.IsNaN(n) {
		m.fail("table index is NaN")
	}
	hash := hashOf(key)
	if stored := t.add(key, hash); stored != nil {
		return stored
	}
	t.makeRoom(m, key)
	return t.add(key, hash)
}

// add returns the place for a key that is not in the table, or nil if the table is full.
func (t *table) add(key value, hash uint32) *value {
	if i, ok := arrayIndex(key, len(t.array)); ok {
		return &t.array[i]
	}
	if len(t.entries) == 0 {
		return nil
	}
	at := t.home(key, hash)
	if t.entries[at].value != nil {
		at = t.resolveCollision(at)
	}
	if at == noEntry {
		return nil
	}
	e := &t.entries[at]
	e.key, e.hash = key, hash
	return &e.value
}

// resolveCollision returns an empty entry in the chain that starts at the occupied entry home, or
// noEntry. An occupant that belongs to another chain moves away.
func (t *table) resolveCollision(home int32) int32 {
	for t.unused > 0 && t.entries[t.unused-1].key != nil {
		t.unused--
	}
	if t.unused == 0 {
		return noEntry
	}
	spare := int32(t.unused - 1)
	occupant := &t.entries[home]
	previous := t.home(occupant.key, occupant.hash)
	if previous == home {
		t.entries[spare].next = occupant.next
		occupant.next = spare
		return spare
	}
	for t.entries[previous].next != home {
		previous = t.entries[previous].next
	}
	t.entries[previous].next = spare
	t.entries[spare] = *occupant
	*occupant = entry{next: noEntry}
	return home
}

// makeRoom resizes the table for its keys and newKey. The size of the array becomes the largest
// power of two that is more than half full.
func (t *table) makeRoom(m *machine, newKey value) {
	var byMagnitude [maxArrayBits + 1]int
	total := 0
	count := func(key value) {
		total++
		if i, ok := arrayIndex(key, 1<<maxArrayBits); ok {
			byMagnitude[bits.Len(uint(i))]++
		}
	}
	count(newKey)
	for i, v := range t.array {
		if v != nil {
			count(float64(i + 1))
		}
	}
	for _, e := range t.entries {
		if e.value != nil {
			count(e.key)
		}
	}
	var arraySize, inArray, candidates int
	for magnitude, n := range byMagnitude {
		candidates += n
		if size := 1 << magnitude; candidates > size/2 {
			arraySize, inArray = size, candidates
		}
	}
	t.resize(m, arraySize, total-inArray)
}

// resize rebuilds the table with sizes that must suffice for its keys.
func (t *table) resize(m *machine, arraySize, entries int) {
	old := *t
	entries = powerOfTwo(entries)
	m.charge(max(arraySize-len(old.array), 0)*slotBytes + max(entries-len(old.entries), 0)*entryBytes)
	if arraySize != len(old.array) {
		t.array = make([]value, arraySize)
		copy(t.array, old.array)
	}
	t.entries = make([]entry, entries)
	t.unused = entries
	for i := range t.entries {
		t.entries[i].next = noEntry
	}
	for i := arraySize; i < len(old.array); i++ {
		if v := old.array[i]; v != nil {
			t.setAt(m, i+1, v)
		}
	}
	for _, e := range slices.Backward(old.entries) {
		if e.value != nil {
			m.step(1)
			*t.add(e.key, e.hash) = e.value
		}
	}
}

// length implements the operator #. It finds an index whose successor is nil, by bisection.
func (t *table) length() int {
	present, absent := 0, len(t.array)
	if absent == 0 || t.array[absent-1] != nil {
		present, absent = absent, absent+1
		for t.at(absent) != nil {
			if absent >= math.MaxInt32/2 {
				return t.lengthToFirstHole()
			}
			present, absent = absent, 2*absent
		}
	}
	for absent-present > 1 {
		if middle := present + (absent-present)/2; t.at(middle) == nil {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

func (t *table) lengthToFirstHole() int {
	n := 0
	for t.at(n+1) != nil {
		n++
	}
	return n
}

// next returns the pair that follows the key after, or the first one for nil. At the end, key is nil.
func (t *table) next(m *machine, after value) (key, v value) {
	m.step(1)
	from := 0
	if i, ok := arrayIndex(after, len(t.array)); ok {
		from = i + 1
	} else if at := t.findEntry(after); at != noEntry {
		from = len(t.array) + int(at) + 1
	} else if after != nil {
		m.fail("invalid key to 'next'")
	}
	for ; from < len(t.array); from++ {
		if t.array[from] != nil {
			return float64(from + 1), t.array[from]
		}
	}
	for _, e := range t.entries[from-len(t.array):] {
		if e.value != nil {
			return e.key, e.value
		}
	}
	return nil, nil
}
