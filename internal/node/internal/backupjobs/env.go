// Package backupjobs does a node's background work on backups. A [Schedule] creates, verifies and prunes them. [Keys] exchanges
// public keys with the other nodes, so that the master key of any member can decrypt a backup.
package backupjobs

import (
	"context"
	"log/slog"
	"time"

	"github.com/distributedcache/cache/cluster"
	"github.com/distributedcache/cache/internal/backups"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// The names of the alerts.
const (
	AlertOld  = "backup_old"
	AlertKeys = "backup_keys"
)

// Env is what both jobs need from their node.
type Env struct {
	Identity func() storage.Identity
	// DirectoryID tells data directories with the same node ID apart. It returns "" if the data is in memory.
	DirectoryID func() string
	Opened      time.Time // when the node started
	Clock       base.Clock
	Logger      *slog.Logger
	Alert       func(name, message string, active bool)
	Down        func() bool // reports whether the node was closed or has failed
	State       *backups.State
	Cluster     Cluster // nil on a standalone node
}

// Cluster is the node's view of its cluster.
type Cluster interface {
	Members() []string
	LeadsCatalog() bool
	KnownRequirements() base.Requirements
	// NobodyEncrypts reports whether all members have recorded that they store their data unencrypted.
	NobodyEncrypts() bool
	// AskForKeys returns the result of [Keys.Answer] on every member, including this node.
	AskForKeys(ctx context.Context) []cluster.Answer
}
