package indexes

import (
	"slices"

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

// IndexInfo describes an index that a table's record lists.
type IndexInfo struct {
	Name      string     `json:"name"`
	Unique    bool       `json:"unique"`
	State     IndexState `json:"state"`
	BuiltRows int64      `json:"built_rows"` // while it is building: the rows up to the last checkpoint
}

// IndexState is the state of an index.
type IndexState string

// The states of an index.
const (
	IndexBuilding IndexState = "building"
	IndexReady    IndexState = "ready"
	IndexDropping IndexState = "dropping"
)

func (s state) public() IndexState {
	return [...]IndexState{building: IndexBuilding, ready: IndexReady, dropping: IndexDropping}[s]
}

// List returns all tables, in the order of their prefixes.
func List(tx *Tx) ([]TableInfo, error) {
	tables := []TableInfo{}
	for item, err := range tx.RangeScan(base.PrimaryPrefix(recordPrefix), base.ReadOptions{}) {
		if err != nil {
			return nil, err
		}
		rows, ok := rowsOfRecord(item.Key)
		if !ok {
			continue
		}
		table, err := describe(tx, rows, item.Value)
		if err != nil {
			return nil, err
		}
		tables = append(tables, table)
	}
	return tables, nil
}

func describe(tx *Tx, rows Rows, encoded []byte) (TableInfo, error) {
	table := TableInfo{PrimaryPrefix: rows.PrimaryPrefix, SecondaryPrefix: rows.SecondaryPrefix, Indexes: []IndexInfo{}}
	r, unreadable := decodeRecord(encoded)
	if unreadable != nil {
		table.Error = unreadable.Error()
		return table, nil
	}
	table.Name = r.name
	var saved checkpoint
	if len(r.ids(building)) > 0 {
		item, err := get(tx, rows.checkpointKey(buildJob))
		if err != nil {
			return table, err
		}
		saved = decodeCheckpoint(item.Value)
	}
	for _, listed := range r.indexes {
		index := IndexInfo{Name: listed.name, Unique: listed.unique, State: listed.state.public()}
		if listed.state == building && slices.Contains(saved.indexes, listed.id) {
			index.BuiltRows = saved.progress.Rows
		}
		table.Indexes = append(table.Indexes, index)
	}
	return table, nil
}
