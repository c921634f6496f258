package node

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/storage"
)

// emptyStoreBytes is the size of the memtable and of the block cache of a node without replicas, whose store stays empty.
const emptyStoreBytes = 1 << 20

// noReplicas reports whether the node stores nothing.
func (cfg *Config) noReplicas() bool { return cfg.Cluster != nil && cfg.Cluster.NoReplicas }

// withoutReplicas returns the configuration of a node without replicas, which runs in memory and can only join an existing cluster.
func (cfg Config) withoutReplicas() Config {
	cluster := *cfg.Cluster
	cluster.Expect, cluster.ExpectInferred = 0, false
	cfg.Cluster = &cluster
	cfg.Standby.MaxLag, cfg.Standby.Bootstrap = 0, false // the node obeys the bound on loss that the members have stored
	if cfg.Dir != "" {
		cfg.unusedDir, cfg.Dir = cfg.Dir, ""
	}
	return cfg
}

// tellReplicaless makes the nodes without replicas reread the site's state at once, and tells them whether the bound on loss is
// suspended. Otherwise they would notice a change only after a short delay.
func (n *Node) tellReplicaless(ctx context.Context) {
	if n.member == nil || len(n.member.cluster.Replicaless()) == 0 {
		return
	}
	request := archiveRequest{Look: true, Suspension: n.site.LeaseReport().Suspension}
	asked, _ := json.Marshal(question{Archive: true, ArchiveRequest: request}) // a question can always be encoded
	n.member.cluster.AskEveryone(context.WithoutCancel(ctx), asked)
}

// checkUnusedDir returns an error if a node without replicas was given a directory with data, which the user may expect it to serve.
func (cfg *Config) checkUnusedDir() error {
	if cfg.unusedDir == "" {
		return nil
	}
	if dir, _ := storage.Inspect(storage.Config{Dir: cfg.unusedDir, FS: cfg.Storage.FS}); dir.Found {
		return fmt.Errorf("%w: %s contains the data of a node, which NoReplicas would not use; "+
			"open it without NoReplicas and call Leave or drain it first, and then omit Dir", base.ErrInvalid, cfg.unusedDir)
	}
	return nil
}
