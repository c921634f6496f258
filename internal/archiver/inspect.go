package archiver

import (
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// inspectObjects bounds each listing of Inspect to eight requests to S3.
const inspectObjects = 7900

// Inspect describes the lineages in a store. Of a long log, it lists only both ends and takes the rest from the lineage's
// summary. It lists everything if full is set, or if the store cannot start a listing in the middle.
func Inspect(ctx context.Context, store base.ObjectStore, full bool) ([]Description, error) {
	o := objects{store}
	var all []*inspection
	markers, err := listCopies(ctx, store, responseTimeout)
	if err != nil {
		return nil, err
	}
	if full || !o.canSeek() {
		all, err = o.inspectAll(ctx)
	} else {
		all, err = o.inspectEnds(ctx)
	}
	if err != nil {
		return nil, err
	}
	for _, in := range all {
		markers = append(markers, in.markers...)
	}
	claims := &Survey{lineages: map[uint32]*SurveyedLineage{}}
	claims.connect(markers)
	list := []Description{}
	for _, in := range all {
		if in.found {
			list = append(list, claims.Lineage(ParseLineage(in.lineage.ID)).addTo(in.describe()))
		}
	}
	return list, nil
}

// addTo adds what the markers say to the description of a lineage.
func (l *SurveyedLineage) addTo(d Description) Description {
	d.End = l.End
	if claim, found := l.Winner(); found {
		d.Successor, d.Fork = lineageName(claim.Next), claim.Version
	}
	if origin := l.Origin(); origin.Kind == MarkSuccessor {
		d.Predecessor = lineageName(origin.Lineage)
	}
	return d
}

// inspection collects what is known about one lineage. Its size does not grow with the number of segments.
type inspection struct {
	objects   objects
	lineage   Lineage // without segments
	log       logIndex
	head      Segment // the segment that was listed last
	summary   summary
	markers   []Marker
	found     bool                  // the lineage has a segment, a base or a part
	unchecked *base.ArchiveInterval // the part of the log that was not listed, if any
}

func (in *inspection) add(o base.ObjectInfo) {
	if s, ok := parseSegment(o); ok {
		in.log.add(s)
		in.head, in.found = s, true
	} else if m, ok := parseMarker(o.Name); ok {
		in.markers = append(in.markers, m)
	} else if in.lineage.add(o) {
		in.found = in.found || in.lineage.hasData
	}
}

func (o objects) inspectAll(ctx context.Context) (all []*inspection, _ error) {
	err := o.each(ctx, "", func(info base.ObjectInfo) bool {
		id, _ := lineageOf(info.Name)
		if id == "" {
			return true
		}
		if len(all) == 0 || all[len(all)-1].lineage.ID != id {
			all = append(all, &inspection{lineage: Lineage{ID: id}})
		}
		all[len(all)-1].add(info)
		return true
	})
	for i := 0; i < len(all) && err == nil; i++ {
		all[i].summary, err = o.summary(ctx, all[i].lineage.ID)
	}
	return all, err
}

func (o objects) inspectEnds(ctx context.Context) (all []*inspection, _ error) {
	ids, err := o.lineages(ctx)
	for i := 0; i < len(ids) && err == nil; i++ {
		all = append(all, &inspection{objects: o, lineage: Lineage{ID: ids[i]}})
		err = all[i].listEnds(ctx)
	}
	return all, err
}

// list adds the objects in a directory of the lineage whose names sort after the name after. It stops after limit objects.
func (in *inspection) list(ctx context.Context, dir, after string, limit int) (complete bool, _ error) {
	err := in.objects.eachAfter(ctx, in.lineage.ID+dir, after, func(o base.ObjectInfo) bool {
		in.add(o)
		limit--
		return limit > 0
	})
	return limit > 0, err
}

// listLog lists the log again from the directory of a version.
func (in *inspection) listLog(ctx context.Context, from base.Version, limit int) (complete bool, _ error) {
	in.log = in.log.before(from)
	return in.list(ctx, logDir, bucketStart(in.lineage.ID, from), limit)
}

func (in *inspection) listEnds(ctx context.Context) (err error) {
	if in.summary, err = in.objects.summary(ctx, in.lineage.ID); err != nil {
		return err
	}
	complete, err := in.list(ctx, partsDir, "", inspectObjects)
	if err != nil {
		return err
	}
	if !complete {
		in.lineage.Bytes = max(in.lineage.Bytes, in.summary.PartBytes)
	}
	for _, dir := range []string{basesDir, keysDir, markersDir} { // list bases before the log, so that the log reaches every listed base
		if _, err := in.list(ctx, dir, "", math.MaxInt); err != nil {
			return err
		}
	}
	if complete, err := in.listLog(ctx, 0, inspectObjects); complete || err != nil {
		return err
	}
	if at := in.head.To; in.summary.LogTo >= bucketOf(at) {
		in.log = slices.Concat(in.log.before(at), in.summary.Log.since(at))
		if complete, err := in.listLog(ctx, max(at, in.summary.LogTo-1), inspectObjects); complete || err != nil {
			return err
		}
	}
	return in.skipToEnd(ctx)
}

// skipToEnd lists the end of a log that no summary covers, and records what it has skipped.
func (in *inspection) skipToEnd(ctx context.Context) error {
	listed := in.head.To
	last, err := in.findLastBucket(ctx)
	if err != nil {
		return err
	}
	if last-bucketOf(listed) > 2*bucketVersions {
		if _, err := in.listLog(ctx, last-1, math.MaxInt); err != nil {
			return err
		}
		h, err := in.objects.header(ctx, in.head.Name)
		if err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
			return err
		}
		if end := in.log.since(last - 1).spans(); len(end) > 0 && h.since <= listed { // if the log restarted after listed, list all of it to find the gap
			in.unchecked = new(interval(listed, max(listed, end[0].After)))
			return nil
		}
	}
	_, err = in.listLog(ctx, listed, math.MaxInt)
	return err
}

// findLastBucket returns the first version of the log's last directory, by bisection.
func (in *inspection) findLastBucket(ctx context.Context) (base.Version, error) {
	low, high := bucketOf(in.head.To), bucketOf(base.VersionAt(time.Now()))+bucketVersions
	for low+bucketVersions < high {
		middle := bucketOf(low + (high-low)/2)
		name, err := in.objects.first(ctx, in.lineage.ID+logDir, bucketStart(in.lineage.ID, middle))
		if err != nil {
			return 0, err
		}
		if _, ok := parseSegment(base.ObjectInfo{Name: name}); ok {
			low = middle
		} else {
			high = middle
		}
	}
	return low, nil
}

func (in *inspection) describe() Description {
	l, m := in.lineage, in.summary
	l.Segments = in.log.spans()
	if in.unchecked != nil {
		l.Segments = append(l.Segments, Segment{After: in.unchecked.From, To: in.unchecked.To})
		sortSegments(l.Segments)
	}
	d := l.Describe()
	d.Segments, d.Bytes = in.log.size()
	d.Bytes += l.Bytes
	d.Unchecked = in.unchecked
	d.Nodes, d.Host, d.Origin = m.Nodes, m.Host, m.Origin
	d.Keys, d.KeysTime = m.Keys, m.Counted
	d.Conflict = len(l.Bases) > 0 && l.Bases[len(l.Bases)-1].From < m.Conflict
	return d
}
