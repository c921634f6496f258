package archiver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"math/bits"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// Restored describes the result of a restore.
type Restored struct {
	Lineage  string       `json:"lineage"`
	Version  base.Version `json:"version"`           // the directory has exactly the transactions up to this version
	Time     time.Time    `json:"time"`              // Version as a time
	Base     string       `json:"base"`              // object name of the base backup's manifest
	BaseTime time.Time    `json:"base_time"`         // when the base backup was taken
	Segments int          `json:"segments"`          // log segments read
	Changes  int64        `json:"changes"`           // changes replayed
	Bytes    int64        `json:"bytes"`             // uncompressed base backup plus stored log segments
	Warning  string       `json:"warning,omitempty"` // what the archive lacks for this version; usually empty
}

// Restore reads the objects that restore one version. Call Import first, then Changes. It is not safe for concurrent use.
type Restore struct {
	Manifest Manifest // of the base
	Result   Restored // complete after Changes

	leg         // the first leg, which has the base
	later []leg // the legs in the succeeding lineages, if the base belongs to an earlier lineage
}

// leg is the part of a restore that lies in one lineage.
type leg struct {
	reader *Reader
	plan   *plan
}

// Target selects what to restore.
type Target struct {
	Lineage     string       // may be empty if the archive has only one
	To          base.Version // 0 is the latest
	Unencrypted bool         // accept unencrypted objects even with a master key
	// Follow lets the restore continue in the lineages that have taken over. It also looks for them in the stores in Others.
	Follow bool
	Others []base.ObjectStore
}

// NewRestore plans the restore of a target.
func NewRestore(ctx context.Context, store base.ObjectStore, target Target, keys cryptfs.Provider) (*Restore, error) {
	plans, warning, err := findPlans(ctx, store, target, keys)
	if err != nil {
		return nil, err
	}
	var legs []leg
	for _, p := range plans {
		reader, err := openReader(ctx, p.lineage.store, p.lineage, keys)
		if err != nil {
			return nil, err
		}
		reader.encryptedOnly = keys != nil && !target.Unencrypted
		legs = append(legs, leg{reader, p})
	}
	r := &Restore{leg: legs[0], later: legs[1:]}
	p, last := plans[0], plans[len(plans)-1]
	if r.Manifest, err = r.reader.Manifest(ctx, p.base); err != nil {
		return nil, r.explain(ctx, err)
	}
	for _, k := range legs {
		if err := k.reader.checkOneHistory(ctx, k.plan.lineage, k.plan.base.From, k.plan.to); err != nil {
			return nil, err
		}
	}
	r.Result = Restored{Lineage: last.lineage.ID, Version: last.to, Time: last.to.Time(), Base: p.base.Name, BaseTime: p.base.Newest.Time(), Warning: warning}
	if !r.Manifest.Feed && p.to > p.base.Newest {
		r.Result.Warning = JoinWarnings(warning, "request IDs and roles are those of the base backup, which predates \"cachectl upgrade finalize\"; "+
			"a retry of a later write would be applied again")
	}
	return r, nil
}

// ClusterFormat returns the cluster format that the objects read so far need.
func (r *Restore) ClusterFormat() int {
	formats := r.reader.formats.Load()
	for _, k := range r.later {
		formats |= k.reader.formats.Load()
	}
	return max(bits.Len64(formats)-1, base.Format020)
}

// Tail returns a Tail that follows the lineage that contains the target.
func (r *Restore) Tail() *Tail {
	l := append([]leg{r.leg}, r.later...)[len(r.later)].plan.lineage
	return NewTail(l.store, ParseLineage(l.ID), r.reader.ring.provider)
}

// Import streams the base into an empty store that has the manifest's shard count.
func (r *Restore) Import(ctx context.Context, into *storage.Store) error {
	return r.explain(ctx, r.reader.streams(ctx, r.plan.base, &r.Manifest, func(shard base.ShardID, from io.Reader) (storage.StreamInfo, error) {
		info, err := into.Import(ctx, shard, from)
		r.Result.Bytes += int64(info.StreamBytes)
		return info, err
	}))
}

// Changes yields all changes after the base's From up to the target, once each and in version order.
//
// The base may contain some of them. A shard's clock cannot tell which: a transaction that was prepared when the base was
// taken commits later, with a version below that clock.
func (r *Restore) Changes(ctx context.Context) iter.Seq2[[]storage.Change, error] {
	return func(yield func([]storage.Change, error) bool) {
		for _, k := range append([]leg{r.leg}, r.later...) {
			at, segments := k.plan.base.From, k.plan.segments
			for list, err := range k.reader.segments(ctx, segments) {
				if err != nil {
					yield(nil, r.explain(ctx, err))
					return
				}
				s := segments[0]
				segments = segments[1:]
				list, at = list[countUpTo(list, at):countUpTo(list, k.plan.to)], s.To
				r.Result.Segments++
				r.Result.Changes += countChanges(list)
				r.Result.Bytes += s.Bytes
				if !yield(list, nil) {
					return
				}
			}
		}
	}
}

// countUpTo returns how many changes of an ordered list have at most version v.
func countUpTo(list []storage.Change, v base.Version) int {
	n, _ := slices.BinarySearchFunc(list, v, func(c storage.Change, v base.Version) int {
		if c.Version <= v {
			return -1
		}
		return 1
	})
	return n
}

// explain adds a hint to the error of a missing object, if the base was pruned during the restore.
func (r *Restore) explain(ctx context.Context, err error) error {
	if errors.Is(err, fs.ErrNotExist) && r.reader.pruned(ctx, r.plan.base) {
		return fmt.Errorf("%w; its base backup was pruned during the restore, so choose a later target", err)
	}
	return err
}

// pruned reports whether a base that was listed is gone. Pruning deletes the manifest first.
func (r *Reader) pruned(ctx context.Context, b Base) bool {
	_, err := r.ring.objects.get(ctx, b.Name)
	return errors.Is(err, fs.ErrNotExist)
}
