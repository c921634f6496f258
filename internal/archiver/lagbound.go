package archiver

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
)

// boundPrefix begins the names in markersDir that publish a LagBound. Releases before 0.5.0 ignore them.
const boundPrefix = "maxlag-"

// LagBound is the published bound on loss: how long the primary of a lineage may still acknowledge writes once a claim has been
// written. It is stored in the name of an object,
//
//	<lineage>/site/maxlag-<sequence>-<milliseconds>
//
// so that a listing of the markers includes it. The bound with the highest sequence is in force. It needs base.Format050.
type LagBound struct {
	Sequence uint64
	Wait     time.Duration // 0 if there is no bound
}

func (b LagBound) name(lineage uint32) string {
	return fmt.Sprintf("%s%s%s%016d-%d", lineageName(lineage), markersDir, boundPrefix, b.Sequence, b.Wait.Milliseconds())
}

// parseBound is the inverse of LagBound.name. ok is false for any other name.
func parseBound(name string) (b LagBound, ok bool) {
	lineage, _ := lineageOf(name)
	sequence, wait, _ := strings.Cut(strings.TrimPrefix(nameInDir(name, markersDir), boundPrefix), "-")
	b.Sequence, _ = strconv.ParseUint(sequence, 10, 53) // the comparison below rejects what is not a number
	millis, _ := strconv.ParseUint(wait, 10, 32)
	b.Wait = time.Duration(millis) * time.Millisecond
	return b, b.name(ParseLineage(lineage)) == name && b.Wait <= base.MaxArchiveLag
}

// PutBound publishes the bound of the site's own lineage. It is authenticated like a marker.
func (p *Pair) PutBound(ctx context.Context, lineage uint32, b LagBound) error {
	data, _, err := p.seal(ctx, p.Own, b.name(lineage), lineage)
	if err != nil {
		return err
	}
	return objects{p.Own}.put(ctx, b.name(lineage), data)
}

// CatchUp returns once the log has all changes that were committed before the call. It uploads nothing if there are none.
func (a *Archiver) CatchUp(ctx context.Context) error {
	s, err := a.running()
	if err != nil {
		return err
	}
	var request uint64
	s.update(func(p *progress) {
		p.catchUps++
		request = p.catchUps
		if p.idle {
			p.wake()
		}
	})
	s.endPause()
	for n := 0; s.state().caughtUp < request; n++ {
		if !backoff.Sleep(ctx, min(time.Millisecond<<min(n, 8), pollInterval)) {
			return cmp.Or(a.failure(taskLog), base.ContextEndedError(ctx))
		}
		if a.current() != s {
			return ErrNotArchiving
		}
	}
	return nil
}
