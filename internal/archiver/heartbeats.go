package archiver

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

const (
	// maxHeartbeats bounds a listing to one request. A standby writes about one heartbeat a minute.
	maxHeartbeats = 900
	// The name of a heartbeat says which of its archives the standby has written it to.
	inOwnArchive = "own"
	inSource     = "source"
)

// Heartbeat tells the primary of a lineage that it has a standby. Its name is
//
//	<lineage>/standby/<2^53 - version>-<site>-<format>-<own or source>-<node>
//
// Version 0.4.0 writes a random number as the site, and nothing after it.
type Heartbeat struct {
	Lineage uint32
	At      base.Version
	Site    uint32 // identifies the standby
	Format  int    // the newest cluster format that the standby's release supports
	Node    string
	own     bool // the heartbeat was written to the standby's own archive
}

func (h Heartbeat) name() string {
	place := inSource
	if h.own {
		place = inOwnArchive
	}
	node := strings.Map(func(c rune) rune {
		if !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-.", c) {
			return '_'
		}
		return c
	}, h.Node)
	return fmt.Sprintf("%s%s%016d-%08x-%d-%s-%.64s", lineageName(h.Lineage), heartbeatsDir, 1<<53-h.At, h.Site, h.Format, place, node)
}

// parseHeartbeat is the inverse of Heartbeat.name. Site and Node are zero for a heartbeat of version 0.4.0, and At is zero if the
// name is not that of a heartbeat.
func parseHeartbeat(name string) Heartbeat {
	lineage, _ := lineageOf(name)
	h := Heartbeat{Lineage: ParseLineage(lineage), At: noteVersion(name, heartbeatsDir), Format: base.Format040}
	if parts := strings.SplitN(nameInDir(name, heartbeatsDir), "-", 5); len(parts) == 5 {
		h.Site = ParseLineage(parts[1])
		h.Format, _ = strconv.Atoi(parts[2]) // 0 counts as an older release
		h.own = parts[3] == inOwnArchive
		h.Node = parts[4]
	}
	return h
}

// PutHeartbeat writes a heartbeat to the site's own archive and, unless Pair.Confined forbids it, to withLog, the store with the
// primary's log. The heartbeat in the own archive tells the primary that it could become this site's standby. PutHeartbeat deletes
// the previous one there itself, because no primary prunes them in that archive.
func (p *Pair) PutHeartbeat(ctx context.Context, withLog base.ObjectStore, h Heartbeat) (failures error) {
	if p.Own != nil {
		own := h
		own.own = true
		failures = objects{p.Own}.put(ctx, own.name(), []byte(magic))
		if previous := p.heartbeat.Swap(&own); failures == nil && previous != nil && *previous != own {
			_ = objects{p.Own}.delete(ctx, previous.name()) // the bucket may forbid deletions
		}
	}
	if p.isConfined() {
		return failures
	}
	return cmp.Or(objects{withLog}.put(ctx, h.name(), []byte(magic)), failures)
}

// Standbys returns the standbys whose last heartbeat for a lineage is after a version, ordered by site. If the other site's archive
// cannot be read, it returns the standbys that are known from this site's archive, together with the error.
func (p *Pair) Standbys(ctx context.Context, lineage uint32, after base.Version) (all []base.KnownStandby, err error) {
	newest := map[uint32]Heartbeat{}
	for _, store := range slices.Backward(p.Stores()) {
		listed := 0
		err = objects{store}.each(ctx, lineageName(lineage)+heartbeatsDir, func(o base.ObjectInfo) bool {
			h := parseHeartbeat(o.Name)
			known := newest[h.Site]
			counterpart := h.At == known.At && h.own
			if h.At > max(after, known.At) || counterpart {
				newest[h.Site] = h
			}
			listed++
			return h.At > after && listed < maxHeartbeats
		})
		if err != nil {
			break
		}
	}
	for _, h := range newest {
		standby := base.KnownStandby{Node: h.Node, NewestFormat: h.Format, Seen: h.At.Time(), CanBeFollowed: h.own}
		if h.Site != 0 {
			standby.Site = lineageName(h.Site)
		}
		all = append(all, standby)
	}
	slices.SortFunc(all, func(a, b base.KnownStandby) int { return strings.Compare(a.Site, b.Site) })
	return all, err
}
