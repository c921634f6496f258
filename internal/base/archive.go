package base

import (
	"context"
	"iter"
	"time"
)

// MaxObjectBytes is the size of the largest object in an archive. Objects are usually below 5 MiB, but a transaction is never split.
const MaxObjectBytes = 256 << 20

// ObjectStore holds the objects of an archive. Names are slash-separated relative paths.
type ObjectStore interface {
	// Put stores an object atomically and durably. It may be repeated with the same data.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns an object. The error wraps fs.ErrNotExist if it is missing.
	Get(ctx context.Context, name string) ([]byte, error)
	// List yields all objects whose names start with prefix, in lexical order.
	List(ctx context.Context, prefix string) iter.Seq2[ObjectInfo, error]
	// Delete removes an object. A missing object is not an error.
	Delete(ctx context.Context, name string) error
}

// ObjectInfo describes an object in an ObjectStore.
type ObjectInfo struct {
	Name  string
	Bytes int64
}

// ArchiveInterval is a range of versions, with the corresponding commit times.
type ArchiveInterval struct {
	From     Version   `json:"from"`
	To       Version   `json:"to"`
	FromTime time.Time `json:"from_time"`
	ToTime   time.Time `json:"to_time"`
}

// ArchiveStatus is the state of continuous backup.
type ArchiveStatus struct {
	Enabled bool   `json:"enabled"`
	Lineage string `json:"lineage,omitempty"`
	Node    string `json:"node,omitempty"` // the archiving node; empty if there is none
	// Version and Time are the point up to which all changes have been uploaded.
	Version Version   `json:"version"`
	Time    time.Time `json:"time,omitzero"`
	// Lag is the age of the oldest commit that may be missing from the archive.
	// It is 0 if the cache is idle and everything has been uploaded.
	Lag time.Duration `json:"lag_ns"`
	// LastBase is the time of the newest base backup that the uploaded changes
	// continue. While it is zero, the current state cannot be restored.
	LastBase   time.Time `json:"last_base,omitzero"`
	LastError  string    `json:"last_error,omitempty"`  // cleared by the next success
	PruneError string    `json:"prune_error,omitempty"` // why old objects cannot be deleted
	// LastGap is the newest range of lost changes that the archiving node has recorded.
	LastGap *ArchiveInterval `json:"last_gap,omitempty"`
	// Damage describes objects that the archive has lost. The archiving node takes a
	// new base backup, and reports the loss for an hour or until one is requested.
	Damage string `json:"damage,omitempty"`
	// Conflict is set if a copy of this cache has written to the same lineage since
	// the newest base backup.
	Conflict bool `json:"conflict,omitempty"`
	// Unretried describes the transactions that a failover or a restore has discarded, and
	// that have not been applied again. Pruning keeps their lineages until they are.
	Unretried string `json:"unretried,omitempty"`
}
