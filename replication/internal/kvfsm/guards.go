package kvfsm

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strings"
	"sync"
	"unique"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication/internal/logentry"
	"github.com/distributedcache/cache/storage"
)

// A guard makes a shard refuse writes to the rows of an indexed table that would bypass its indexes. Every shard stores the
// guards of all indexed tables, each in a meta entry:
//
//	"table/" | Tuple(primary prefix, secondary prefix) -> version u8 | guard, see logentry.AppendGuard
//
// The state machine enforces the guards, because only it knows whether a write comes before or after a change of the guards.
const (
	guardKeyPrefix = "table/"
	guardVersion   = 1
)

func guardKey(rows base.TableRows) []byte {
	return []byte(guardKeyPrefix + base.Tuple(rows.PrimaryPrefix, rows.SecondaryPrefix))
}

func encodeGuard(g base.TableGuard) []byte { return logentry.AppendGuard([]byte{guardVersion}, g) }

func decodeGuard(buf []byte) (base.TableGuard, error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != guardVersion {
		r.Fail("version %d, expected %d", v, guardVersion)
	}
	g := logentry.ReadGuard(r)
	if err := r.Close(); err != nil {
		return base.TableGuard{}, fmt.Errorf("%w: table guard of a shard: %w", base.ErrCorrupt, err)
	}
	return g, nil
}

// guardSet is the guards of a shard. It is immutable, and nil if there are none.
type guardSet struct {
	guards []base.TableGuard // sorted by their prefixes
	// outer has, for each guard, the index of the nearest earlier guard whose primary prefix is a prefix of its own, or -1.
	// Tables can have equal or nested primary prefixes if their secondary prefixes differ.
	outer []int
	// prefixes are the primary prefixes of the guards. They point into text, which is shared by all shards with the same guards.
	// The search that every write performs then finds them in the CPU cache.
	prefixes []string
	text     unique.Handle[string]
}

func compareGuards(a, b base.TableGuard) int {
	return cmp.Or(strings.Compare(a.PrimaryPrefix, b.PrimaryPrefix), strings.Compare(a.SecondaryPrefix, b.SecondaryPrefix))
}

// newGuardSet returns a set that takes ownership of guards, which must be sorted.
func newGuardSet(guards []base.TableGuard) *guardSet {
	if len(guards) == 0 {
		return nil
	}
	s := &guardSet{guards: guards, outer: make([]int, len(guards))}
	for i := range guards {
		outer := i - 1
		for outer >= 0 && !strings.HasPrefix(guards[i].PrimaryPrefix, guards[outer].PrimaryPrefix) {
			outer = s.outer[outer]
		}
		s.outer[i] = outer
	}
	s.sharePrefixes()
	return s
}

func (s *guardSet) sharePrefixes() {
	s.prefixes = make([]string, len(s.guards))
	for i := range s.guards {
		s.prefixes[i] = s.guards[i].PrimaryPrefix
	}
	s.text = unique.Make(strings.Join(s.prefixes, ""))
	rest := s.text.Value()
	for i, prefix := range s.prefixes {
		s.prefixes[i], rest = rest[:len(prefix)], rest[len(prefix):]
	}
}

func loadGuards(space storage.Space) (*guardSet, error) {
	var guards []base.TableGuard
	for kv, err := range space.Values(storage.KindMeta, []byte(guardKeyPrefix), 0) {
		if err != nil {
			return nil, err
		}
		if !bytes.HasPrefix(kv.Key, []byte(guardKeyPrefix)) {
			break
		}
		g, err := decodeGuard(kv.Value)
		if err != nil {
			return nil, err
		}
		guards = append(guards, g)
	}
	slices.SortFunc(guards, compareGuards)
	return newGuardSet(guards), nil
}

func (s *guardSet) list() []base.TableGuard {
	if s == nil {
		return nil
	}
	return s.guards
}

// lastUpTo returns the index of the last guard whose primary prefix sorts at or before primary, or -1.
func (s *guardSet) lastUpTo(primary string) int {
	if s == nil {
		return -1
	}
	return sort.Search(len(s.prefixes), func(i int) bool { return s.prefixes[i] > primary }) - 1
}

// find returns the guard of a key, or nil.
func (s *guardSet) find(key base.Key) *base.TableGuard {
	if s == nil {
		return nil
	}
	for i := s.lastUpTo(key.Primary); i >= 0; i = s.outer[i] {
		if strings.HasPrefix(key.Primary, s.prefixes[i]) && s.guards[i].Has(key) {
			return &s.guards[i]
		}
	}
	return nil
}

// overlapping returns the guards that can have rows in r.
func (s *guardSet) overlapping(r base.Range) (found []base.TableGuard) {
	last := s.lastUpTo(r.Start.Primary)
	for i := last; i >= 0; i = s.outer[i] {
		if s.guards[i].Range().Overlaps(r) {
			found = append(found, s.guards[i])
		}
	}
	for _, g := range s.list()[last+1:] {
		if !g.Range().Overlaps(r) {
			break
		}
		found = append(found, g)
	}
	return found
}

// with returns a copy of the set with the changes applied. A change without a table name removes a guard.
func (s *guardSet) with(changes []base.TableGuard) *guardSet {
	guards := slices.Clone(s.list())
	for _, change := range changes {
		switch at, found := slices.BinarySearchFunc(guards, change, compareGuards); {
		case change.Table == "" && found:
			guards = slices.Delete(guards, at, at+1)
		case change.Table == "":
		case found:
			guards[at] = change
		default:
			guards = slices.Insert(guards, at, change)
		}
	}
	return newGuardSet(guards)
}

// save writes a change of the set into b, and returns the new set.
func (s *guardSet) save(b *storage.Batch, shard base.ShardID, section *logentry.Guards) *guardSet {
	if section.Replace {
		for _, g := range s.list() {
			b.Unset(shard, storage.KindMeta, guardKey(g.TableRows))
		}
		s = nil
	}
	for _, g := range section.Changes {
		if g.Table == "" {
			b.Unset(shard, storage.KindMeta, guardKey(g.TableRows))
		} else {
			b.Set(shard, storage.KindMeta, guardKey(g.TableRows), encodeGuard(g))
		}
	}
	return s.with(section.Changes)
}

// ReplaceGuards replaces the guards of all shards, in a store that no state machine is using.
func ReplaceGuards(store *storage.Store, guards []base.TableGuard) error {
	b := store.NewBatch()
	defer b.Release()
	for shard := range base.ShardID(store.Identity().Shards) {
		stored, err := loadGuards(store.Space(shard))
		if err != nil {
			return err
		}
		stored.save(b, shard, &logentry.Guards{Replace: true, Changes: guards})
	}
	return Save(b)
}

// Guards returns the guards of the shard, which must not be changed. They may be slightly ahead of storage.
func (m *Machine) Guards() []base.TableGuard { return m.guards.Load().list() }

// HasGuard reports whether the shard guards a table.
func (m *Machine) HasGuard(table base.TableRows) bool {
	_, found := slices.BinarySearchFunc(m.Guards(), base.TableGuard{TableRows: table}, compareGuards)
	return found
}

// LoadGuards reads the guards from storage. A log must call it if it discards a batch that commands have written to.
func (m *Machine) LoadGuards() error {
	guards, err := loadGuards(m.store.Space(m.shard))
	if err == nil {
		m.guards.Store(guards)
	}
	return err
}

// refusedByGuard reports whether a write of the command would bypass the indexes of a table, and then sets the result. The
// command's own changes count, since the transaction that creates a table can also write its rows directly.
func (m *Machine) refusedByGuard(cmd *logentry.Command, res *logentry.Result) bool {
	guards := m.guards.Load()
	if cmd.Guards != nil && len(cmd.Writes) > 0 {
		guards = guards.with(cmd.Guards.Changes)
	}
	if guards == nil || cmd.Site != nil { // a standby replays rows together with their index entries
		return false
	}
	for i := range cmd.Writes {
		w := &cmd.Writes[i]
		if w.Indexed || !w.Stores() {
			continue
		}
		if g := guards.find(w.Key); g != nil {
			res.RefuseByGuard(g.Table, i, len(cmd.Writes))
			return true
		}
	}
	return false
}

// applyGuards applies the Guards section of a command, if it has one. It must run before applySite, which lifts the fence.
func (m *Machine) applyGuards(b *storage.Batch, cmd *logentry.Command) {
	if cmd.Guards == nil {
		return
	}
	if repeatedOpen := cmd.Guards.Replace && !m.Site().Fenced; repeatedOpen { // a retried promotion; tables may have changed since the first one
		return
	}
	m.guards.Store(m.guards.Load().save(b, m.shard, cmd.Guards))
}

// guardLock returns the prepared transaction that blocks a change of guards, or nil. Only one such change can be prepared on a
// shard at a time, so that the changes apply in the order of their commits.
func (l *lockTable) guardLock(cmd *logentry.Command) *txnLocks {
	if cmd.Guards == nil {
		return nil
	}
	for _, t := range l.ranges {
		if t.cmd.Guards != nil {
			return t
		}
	}
	return nil
}

// removedRows counts the rows that were removed without their index entries. It is a hint for the index cleanup, and is not part
// of the replicated state.
type removedRows struct {
	mu      sync.Mutex // protects byTable
	byTable map[base.TableRows]base.RemovedRows
}

func (r *removedRows) add(table base.TableRows, more base.RemovedRows) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byTable == nil {
		r.byTable = map[base.TableRows]base.RemovedRows{}
	}
	sum := r.byTable[table]
	sum.Evicted += more.Evicted
	sum.Deleted += more.Deleted
	r.byTable[table] = sum
}

// TakeRemovedRows returns the removals since the last call, by table. Any goroutine may call it.
func (m *Machine) TakeRemovedRows() map[base.TableRows]base.RemovedRows {
	m.removedRows.mu.Lock()
	defer m.removedRows.mu.Unlock()
	taken := m.removedRows.byTable
	m.removedRows.byTable = nil
	return taken
}

// noteDeletion counts a delete in removedRows if it has removed a guarded row without its index entries.
func (m *Machine) noteDeletion(w *base.Write) {
	if w.Indexed {
		return
	}
	if g := m.guards.Load().find(w.Key); g != nil {
		m.removedRows.add(g.TableRows, base.RemovedRows{Deleted: 1})
	}
}

func (m *Machine) noteEviction(key base.Key) {
	if g := m.guards.Load().find(key); g != nil {
		m.removedRows.add(g.TableRows, base.RemovedRows{Evicted: 1})
	}
}

func (m *Machine) noteRangeDeletion(r base.Range) {
	for _, g := range m.guards.Load().overlapping(r) {
		m.removedRows.add(g.TableRows, base.RemovedRows{Deleted: 1})
	}
}
