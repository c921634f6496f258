package replication

import (
	"slices"

	"github.com/distributedcache/cache/internal/base"
)

// WritesMark is the state of a transaction's writes at one moment. It lets a loop that reads lazily ignore the writes of its own
// body, as RangeScan does.
type WritesMark struct {
	tx       *Tx
	count    int                // len(tx.writes) when the mark was set
	replaced map[int]base.Write // the writes that later ones have replaced, by their index
}

// MarkWrites returns a mark for the transaction's current writes. The caller must release the mark.
func (tx *Tx) MarkWrites() *WritesMark {
	m := &WritesMark{tx: tx, count: len(tx.writes)}
	tx.writesMarks = append(tx.writesMarks, m)
	return m
}

// Rewind makes reads see only the marked writes, until Resume. The transaction must not write meanwhile.
func (m *WritesMark) Rewind() {
	if changed := len(m.tx.writes) > m.count || len(m.replaced) > 0; changed {
		m.tx.rewound = m
	}
}

// Resume makes reads see all writes again.
func (m *WritesMark) Resume() { m.tx.rewound = nil }

// Release calls Resume and discards the mark.
func (m *WritesMark) Release() {
	m.Resume()
	m.tx.writesMarks = slices.DeleteFunc(m.tx.writesMarks, func(other *WritesMark) bool { return other == m })
}

// keepForMarks saves tx.writes[i], which is about to be replaced, in the marks that include it.
func (tx *Tx) keepForMarks(i int) {
	for _, m := range tx.writesMarks {
		if _, kept := m.replaced[i]; kept || i >= m.count {
			continue
		}
		if m.replaced == nil {
			m.replaced = map[int]base.Write{}
		}
		m.replaced[i] = tx.writes[i]
	}
}

// ownWrite returns the index of the write to a key that reads see.
func (tx *Tx) ownWrite(key base.Key) (i int, found bool) {
	i, found = tx.written[key]
	return i, found && tx.isVisible(i)
}

// isVisible reports whether reads see tx.writes[i].
func (tx *Tx) isVisible(i int) bool { return tx.rewound == nil || i < tx.rewound.count }

// visibleWrite returns tx.writes[i] as reads see it: while the transaction is rewound, the write that was there at the mark.
func (tx *Tx) visibleWrite(i int) base.Write {
	if tx.rewound != nil {
		if w, replaced := tx.rewound.replaced[i]; replaced {
			return w
		}
	}
	return tx.writes[i]
}
