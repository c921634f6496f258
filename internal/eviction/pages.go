package eviction

import (
	"context"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/base"
)

// A Redis collection is stored under one primary, as a header with the empty secondary, and pages. A generation number ties the
// pages to their header. Removing a collection leaves its pages behind for a while. A scan deletes such dead pages instead of
// counting them, so that they never displace live keys.
//
// Package collection defines the format. It also explains why a generation that has neither a header nor a lease, the key that a
// writer holds while it builds the collection, can never be used again.
const (
	pageMarker = "\xff\xd3\x1c\x8e\x5b\xa7\x02\xf4\x69\xbd\x37\xc0\x91\x4e\xe8\x7a"
	// A page's secondary is pageMarker, the generation and the page number. Number 0 is the lease, which sorts first.
	generationBytes = 8
	leaseNumber     = "\x00\x00\x00\x00\x00\x00\x00\x00"
	// The value of a header starts with pageMarker, the format, a byte for the type, and the generation.
	headerFormat = 1
)

// pageState is what a scan knows about the generation of the page that it visited last.
type pageState struct {
	primary    string
	generation string
	dead       bool
	headless   bool // the primary has no header
}

// splitPage returns the parts of a page's secondary.
func splitPage(secondary string) (generation, number string, isPage bool) {
	rest, marked := strings.CutPrefix(secondary, pageMarker)
	if !marked || len(rest) != generationBytes+len(leaseNumber) {
		return "", "", false
	}
	return rest[:generationBytes], rest[generationBytes:], true
}

// mayOwn reports whether a value may be the header that owns the pages of a generation: it names that generation, or is a header in a
// format that this release cannot read.
func mayOwn(value []byte, generation string) bool {
	rest, isHeader := strings.CutPrefix(string(value), pageMarker)
	if !isHeader {
		return false
	}
	readable := len(rest) >= 2+generationBytes && rest[0] == headerFormat
	return !readable || rest[2:2+generationBytes] == generation
}

// takeDeadPage reports whether an item is a dead page, and if so queues it for deletion.
func (sc *scan) takeDeadPage(ctx context.Context, item *base.Item) (bool, error) {
	generation, number, isPage := splitPage(item.Key.Secondary)
	if !isPage {
		return false, nil
	}
	if sc.page.primary != item.Key.Primary || sc.page.generation != generation {
		sc.page = pageState{primary: item.Key.Primary, generation: generation}
		if number != leaseNumber {
			header, err := sc.e.cfg.Shards.Get(ctx, sc.shard, base.K(item.Key.Primary, ""))
			if err != nil {
				return false, err
			}
			sc.page.dead, sc.page.headless = !mayOwn(header.Value, generation), !header.Exists()
		}
	}
	if !sc.page.dead {
		return false, nil
	}
	last := len(sc.deadPages) - 1
	if last < 0 || !sc.deadPages[last].samePrimary(item) || sc.deadPages[last].Headless != sc.page.headless {
		sc.deadPages = append(sc.deadPages, Victim{Headless: sc.page.headless})
		last++
	}
	sc.deadPages[last].Items = append(sc.deadPages[last].Items, *item)
	sc.deadKeys++
	if sc.deadKeys < commandKeys/2 { // half, so that even the longest keys stay below commandKeyBytes
		return true, nil
	}
	return true, sc.flushDeadPages(ctx)
}

func (v *Victim) samePrimary(item *base.Item) bool { return v.Items[0].Key.Primary == item.Key.Primary }

// flushDeadPages deletes the queued dead pages. It need not confirm the rule, because nothing can use these pages.
func (sc *scan) flushDeadPages(ctx context.Context) error {
	if len(sc.deadPages) == 0 {
		return nil
	}
	err := sc.e.cfg.Shards.Evict(ctx, sc.shard, sc.deadPages)
	sc.deadPages, sc.deadKeys = slices.Delete(sc.deadPages, 0, len(sc.deadPages)), 0
	return err
}
