package cluster

import (
	"context"
	"errors"
	"fmt"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/replication"
)

// The reasons why a data directory may lack votes and log entries. Each completes the sentence "the data directory of node n ...".
const (
	olderCopy = "is an outdated copy"
	olderLog  = "is incomplete: its raft log is missing or older than its cluster subdirectory (unfinished copy?)"
)

// markLog writes a higher mark to the Raft log, and then saves the same mark in MEMBERSHIP. A log whose mark is lower than that
// in MEMBERSHIP is therefore stale. If either write fails, the previous mark stays valid.
// Start, renewBootLoop and Close call markLog, never concurrently, and only for a directory that is not outdated.
func (c *Cluster) markLog(ctx context.Context, host *replication.Host) {
	if host.Err() != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	// The mark follows the clock, so that a stale copy of the directory cannot catch up by being restarted often.
	mark := max(c.membership.LogMark+1, uint64(max(c.cfg.Clock().UnixMicro(), 0)), host.LogMarkAtOpen()+1)
	err := host.MarkLog(ctx, mark)
	if err == nil {
		c.membershipMu.Lock()
		c.membership.LogMark = mark
		err = c.saveLocked()
		c.membershipMu.Unlock()
	}
	if err != nil {
		c.cfg.Logger.Info("failed to mark the raft log", "error", err)
	}
}

// CheckAge returns ErrCorrupt if the closed data directory dir is an outdated copy. mark is the mark found in its Raft log, and
// witnesses are the directories of other nodes. dir is outdated if mark is lower than the mark in its MEMBERSHIP file, or if a
// witness's catalog has a boot number for dir that dir does not know. Corrupt files are ignored.
func CheckAge[F Files](dir F, mark uint64, witnesses []F) error {
	m, err := loadFile(dir, membershipFile, decodeMembership)
	if m == nil {
		return unlessDamaged(err)
	}
	if mark < m.LogMark {
		return errOutdated(m.Node, olderLog)
	}
	for _, witness := range witnesses {
		s, err := loadFile(witness, catalogFile, catalog.Decode)
		if unlessDamaged(err) != nil {
			return err
		}
		if err == nil && s != nil && s.IsOutdatedDirectory(m.Directory, m.KnownBoots()) {
			return errOutdated(m.Node, olderCopy)
		}
	}
	return nil
}

func errOutdated(node, reason string) error {
	return fmt.Errorf("%w: the data directory of node %q %s", base.ErrCorrupt, node, reason)
}

// unlessDamaged returns err, or nil if err reports a corrupt file.
func unlessDamaged(err error) error {
	if errors.Is(err, base.ErrCorrupt) {
		return nil
	}
	return err
}
