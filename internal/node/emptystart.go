package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

const (
	// emptyStartTimeout bounds the survey of the archive (the listing of its lineages) before a cache starts empty.
	emptyStartTimeout = 10 * time.Second
	// emptyStartRetry is the pause between surveys while the store is unreachable.
	emptyStartRetry = 5 * time.Second
)

// emptyStart is the state of the check that keeps a cache that has lost its data from starting empty while its archive still has
// that data. Only the goroutine that opens the node uses it.
type emptyStart struct {
	allowed   bool
	unchecked bool      // the start was allowed although the object store could not be read
	waiting   error     // the result of the last survey, if the node has to wait
	retryAt   time.Time // when to survey again
}

// checkEmptyStart runs mayStartEmpty for a node with neither peers nor data, which is about to create a new cache. It runs before
// the store is created, so that a restore can still use the directory if the start is rejected.
func (n *Node) checkEmptyStart(ctx context.Context) error {
	hasPeers := n.cfg.Cluster != nil && len(n.cfg.Cluster.Peers) > 0
	if hasPeers || n.hadData {
		return nil
	}
	for {
		err := n.mayStartEmpty(ctx)
		if !errors.Is(err, base.ErrUnavailable) {
			return err
		}
		if !backoff.Sleep(ctx, emptyStartRetry) {
			return fmt.Errorf("%w: %w", err, base.Ended(ctx))
		}
	}
}

// mayStartEmpty returns base.ErrInvalid if the archive has data that a new, empty cache would hide. If the object store cannot be
// read, a transient node gets base.ErrUnavailable and must retry, because losing all disks is routine for such nodes. Other nodes may
// start. The check does not apply to a primary or standby site of a pair, which have their own rules.
func (n *Node) mayStartEmpty(ctx context.Context) error {
	s := &n.cfg.emptyStart
	if s.allowed || n.cfg.Archive.Store == nil || n.cfg.Standby.Paired() || n.cfg.Standby.Bootstrap {
		return nil
	}
	if time.Now().Before(s.retryAt) {
		return s.waiting
	}
	lineages, err := n.blockingLineages(ctx, 0)
	transient := n.cfg.Cluster != nil && n.cfg.Cluster.Transient
	switch {
	case len(lineages) > 0:
		list := strings.Join(lineages, ",")
		return fmt.Errorf("%w: this node would start an empty cache, but its archive has the data of lineage %s. If the volume is not mounted, mount it. "+
			"If the data is lost, restore it with cache.RestoreArchive (--restore), as in docs/backups.md. For a new cache, use another archive prefix, "+
			"or set Archive.StartBeside (--archive-start-beside=%[2]s)", base.ErrInvalid, list)
	case err != nil && transient && !errors.Is(err, base.ErrInvalid):
		n.cfg.Logger.Warn("waiting for the archive, to check that it has no data that a new cache would hide", "error", err)
		s.waiting = fmt.Errorf("%w: cannot check that the archive has no data that a new cache would hide: %v", base.ErrUnavailable, err)
		s.retryAt = time.Now().Add(emptyStartRetry)
		return s.waiting
	}
	s.allowed, s.unchecked = true, err != nil
	return nil
}

// blockingLineages returns the archive's open lineages (see archiver.Survey.Open), except the lineage own and those in
// Config.StartBeside. The list may be incomplete after an error.
func (n *Node) blockingLineages(ctx context.Context, own uint32) (names []string, _ error) {
	ctx, cancel := context.WithTimeout(ctx, emptyStartTimeout)
	defer cancel()
	surveyed := make(chan *archiver.Survey, 1)
	pair := &archiver.Pair{Own: n.cfg.Archive.Store}
	n.outside.Go(func() { surveyed <- pair.Survey(ctx, placeTimeout) })
	select {
	case survey := <-surveyed:
		for _, l := range survey.Open(own) {
			if name := archiver.LineageName(l.ID); l.Store != nil && !slices.Contains(n.cfg.StartBeside, name) {
				names = append(names, name)
			}
		}
		return names, survey.Err
	case <-ctx.Done():
		return nil, errNoResponse
	}
}

// finishEmptyStartCheck repeats the survey for a cache that has started empty while its store was unreachable, and raises an alert for
// each lineage that would have prevented the start.
func (n *Node) finishEmptyStartCheck(ctx context.Context) {
	for backoff.Sleep(ctx, emptyStartRetry) {
		own, err := n.host.Lineage()
		if err != nil {
			continue
		}
		lineages, err := n.blockingLineages(ctx, own)
		for _, name := range lineages {
			n.alert(alertArchiveConflict+":"+name, "this cache started empty while its archive was unreachable, and the archive has the data of lineage "+name+
				"; if that is this cache's data, stop all nodes and restore it, and otherwise restart this node to clear the alert", true)
		}
		if err == nil {
			return
		}
	}
}
