package indexes

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// TableInfo describes an indexed table.
type TableInfo struct {
	Name            string      `json:"name"`
	PrimaryPrefix   string      `json:"primary_prefix"`
	SecondaryPrefix string      `json:"secondary_prefix"`
	Indexes         []IndexInfo `json:"indexes"`
	Error           string      `json:"error,omitempty"` // why the table's record cannot be read; then only the prefixes are set
}

// IndexInfo describes an index that a table's record lists, or that a program declares.
type IndexInfo struct {
	Name      string     `json:"name"`
	Unique    bool       `json:"unique"`
	State     IndexState `json:"state"`
	BuiltRows int64      `json:"built_rows"` // during a build: the rows up to the last checkpoint
	// Unverified means that the index is older than the guard of its table, so earlier writes may have bypassed it.
	Unverified bool `json:"unverified"`
	// Since is when the index was declared, when its build last made progress, or else when the table last changed.
	Since time.Time `json:"since"`
}

// IndexState is the state of an index.
type IndexState string

// The states of an index.
const (
	IndexDeclared  IndexState = "declared"
	IndexBuilding  IndexState = "building"
	IndexReady     IndexState = "ready"
	IndexSuspended IndexState = "suspended"
	IndexDropping  IndexState = "dropping"
)

func (s state) public() IndexState {
	return [...]IndexState{building: IndexBuilding, ready: IndexReady, dropping: IndexDropping, suspended: IndexSuspended}[s]
}

// list returns all tables, in the order of their prefixes.
func list(tx *Tx) ([]TableInfo, error) {
	notes := map[string][]base.Item{} // the checkpoints and declarations, by primary
	for item, err := range tx.RangeScan(base.PrimaryPrefix(checkpointPrefix), base.ReadOptions{}) {
		if err != nil {
			return nil, err
		}
		notes[item.Key.Primary] = append(notes[item.Key.Primary], item)
	}
	tables := []TableInfo{}
	for table, err := range storedTables(tx) {
		if err != nil {
			return nil, err
		}
		tables = append(tables, table.info(notes[table.head(kindCheckpoint)]))
	}
	return tables, nil
}

func (t *storedTable) info(notes []base.Item) TableInfo {
	table := TableInfo{PrimaryPrefix: t.PrimaryPrefix, SecondaryPrefix: t.SecondaryPrefix, Indexes: []IndexInfo{}}
	if t.record == nil {
		table.Error = t.unreadable.Error()
		return table
	}
	table.Name = t.record.name
	var build base.Item
	if at := slices.IndexFunc(notes, func(item base.Item) bool { return item.Key.Secondary == buildJob }); at >= 0 {
		build = notes[at]
	}
	builds, incomplete := decodeCheckpoints(build.Value), t.record.incomplete()
	for _, listed := range t.record.indexes {
		index := IndexInfo{Name: listed.name, Unique: listed.unique, State: listed.state.public(), Unverified: listed.unverified, Since: t.version.Time()}
		if saved, found := builds.of(listed.id); found && slices.Contains(incomplete, listed.id) {
			index.BuiltRows = saved.progress.Rows
			index.Since = max(build.Version, t.version).Time()
		}
		table.Indexes = append(table.Indexes, index)
	}
	for _, item := range notes {
		name, isDeclaration := strings.CutPrefix(item.Key.Secondary, declarationPrefix)
		if d, ok := decodeDeclaration(item.Value); ok && isDeclaration && t.record.find(name) == nil {
			table.Indexes = append(table.Indexes, IndexInfo{Name: name, Unique: d.unique, State: IndexDeclared, Since: d.since.Time()})
		}
	}
	return table
}

// stalledAfter is how long a build can go without saving a checkpoint before it counts as stalled.
const stalledAfter = 10 * time.Minute

// Unfinished returns one sentence for each index that has needed an operator's action for the duration atLeast or longer.
func Unfinished(tables []TableInfo, now time.Time, atLeast time.Duration) (sentences []string) {
	for _, table := range tables {
		for _, index := range table.Indexes {
			waited := now.Sub(index.Since)
			if problem := index.problem(waited); problem != "" && max(waited, 0) >= atLeast {
				sentences = append(sentences, fmt.Sprintf("index %q of table %q %s", index.Name, table.Name, problem))
			}
		}
	}
	return sentences
}

// problem describes why an index needs an operator's action, or returns "". unchanged is the time since the index last changed.
func (index *IndexInfo) problem(unchanged time.Duration) string {
	switch {
	case index.State == IndexDeclared:
		return "is declared but not built, so it is neither maintained nor enforced"
	case index.State == IndexSuspended:
		return "is suspended, so its lookups fail"
	case index.State == IndexBuilding && unchanged >= stalledAfter:
		return "has a build that has stalled"
	case index.State == IndexReady && index.Unverified:
		return "is unverified, because writes could bypass it before the upgrade"
	}
	return ""
}
