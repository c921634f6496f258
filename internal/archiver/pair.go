package archiver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

// Pair is the archives that a site knows: its own, and that of the other site. It is safe for concurrent use.
type Pair struct {
	Own    base.ObjectStore // may be nil
	Source base.ObjectStore // may be nil, or the same as Own
	Keys   cryptfs.Provider // nil without a master key
	// Confined reports that the site must write and delete only in Own. It may be nil.
	Confined func() bool
	// RequestOf returns the request ID that a change of the feed records, or the zero ID. Only an Archiver needs it.
	RequestOf func(*storage.Change) base.RequestID

	authentic sync.Map                  // has the names of the markers that were verified, as keys
	heartbeat atomic.Pointer[Heartbeat] // the last in Own
}

// Stores returns the stores that are set, the source first.
func (p *Pair) Stores() []base.ObjectStore {
	return slices.DeleteFunc([]base.ObjectStore{p.Source, p.Own}, func(s base.ObjectStore) bool { return s == nil })
}

func (p *Pair) isConfined() bool { return p.Confined != nil && p.Confined() }

// Destination returns where to write what is meant for a store. It is nil if the site is confined, and has no archive.
func (p *Pair) Destination(store base.ObjectStore) base.ObjectStore {
	if p.isConfined() {
		return p.Own
	}
	return store
}

// writable returns the stores that the site may change, its own first.
func (p *Pair) writable() []base.ObjectStore {
	var stores []base.ObjectStore
	if p.Own != nil {
		stores = append(stores, p.Own)
	}
	if p.Source != nil && !p.isConfined() {
		stores = append(stores, p.Source)
	}
	return stores
}

// PutMarker uploads a marker into its lineage. It may be repeated. If a master key is set and opens none of the lineages that
// the marker names, it uploads a plain marker and returns an error.
func (p *Pair) PutMarker(ctx context.Context, store base.ObjectStore, m Marker) error {
	data, keyOf, unsealed := p.seal(ctx, store, m.name(), m.Lineage, m.Next)
	if err := cmp.Or(objects{store}.put(ctx, m.name(), data), unsealed); err != nil {
		return err
	}
	if keyOf != 0 && keyOf == m.Next { // the claimed lineage has no keyring, and its primary may not reach this site's archive
		return p.ShareKeyring(ctx, m.Next)
	}
	return nil
}

// PutCopy uploads a copy of a claim. It is PutMarker otherwise.
func (p *Pair) PutCopy(ctx context.Context, store base.ObjectStore, m Marker) error {
	name := copiesDir + m.name()
	data, _, unsealed := p.seal(ctx, store, name, m.Lineage, m.Next)
	return cmp.Or(objects{store}.put(ctx, name, data), unsealed)
}

// Publish puts a copy of a claim into each writable store that lacks one. The copies outlast the deletion of a lineage, and the
// loss of either store.
func (p *Pair) Publish(ctx context.Context, m Marker) (failures error) {
	name := copiesDir + m.name()
	for _, store := range p.writable() {
		found, err := objects{store}.first(ctx, name, "")
		if err == nil && found == "" {
			var data []byte
			if data, _, err = p.seal(ctx, p.Own, name, m.Next); err == nil || m.Lineage == 0 { // a first lineage stops nobody
				err = objects{store}.put(ctx, name, data)
			}
		}
		failures = cmp.Or(failures, err)
	}
	return failures
}

// seal returns the contents of a marker, encrypted with a data key of keyOf, the first lineage that has one. That binds its name.
// After an error, they are not encrypted. It tries the likely store first, because the other may hang.
func (p *Pair) seal(ctx context.Context, likely base.ObjectStore, name string, lineages ...uint32) (data []byte, keyOf uint32, err error) {
	h := header{clusterFormat: base.Format030}
	var key []byte
	if len(lineages) > 1 && lineages[1] == 0 { // an end marker names no successor
		lineages = lineages[:1]
	}
	for i := 0; p.Keys != nil && key == nil && i < len(lineages); i++ {
		for _, store := range append([]base.ObjectStore{likely}, p.Stores()...) {
			if h.key, key, err = newestKey(ctx, store, lineages[i], p.Keys); err == nil {
				keyOf = lineages[i]
				break
			}
		}
	}
	data, encodeErr := encodeObject(newEncoder(), name, h, key, nil)
	return data, keyOf, cmp.Or(err, encodeErr)
}

// newestKey returns the current data key of a lineage.
func newestKey(ctx context.Context, store base.ObjectStore, lineage uint32, keys cryptfs.Provider) (id uint64, key []byte, _ error) {
	names, err := objects{store}.keyrings(ctx, lineageName(lineage))
	if err != nil {
		return 0, nil, err
	}
	if len(names) == 0 {
		return 0, nil, fmt.Errorf("%w: lineage %s has no keyring", base.ErrUnavailable, lineageName(lineage))
	}
	newest := names[len(names)-1]
	_, id, _ = parseKeyring(newest)
	if key, err = NewReader(store, &Lineage{Keyrings: names}, keys).findKey(ctx, newest, id); err != nil {
		return 0, nil, err
	}
	return id, key, nil
}

// ReadMarkers lists the markers in a lineage. With authenticate and a master key, it sets aside those that no holder of the
// master key has written.
func (p *Pair) ReadMarkers(ctx context.Context, store base.ObjectStore, lineage uint32, authenticate bool) (Markers, error) {
	return p.readMarkers(ctx, store, "", lineage, authenticate)
}

// ReadCopies is ReadMarkers for the results of Publish.
func (p *Pair) ReadCopies(ctx context.Context, store base.ObjectStore, lineage uint32, authenticate bool) (Markers, error) {
	return p.readMarkers(ctx, store, copiesDir, lineage, authenticate)
}

func (p *Pair) readMarkers(ctx context.Context, store base.ObjectStore, dir string, lineage uint32, authenticate bool) (Markers, error) {
	listed, err := listMarkers(ctx, store, dir, lineageName(lineage)+markersDir)
	if err != nil {
		return Markers{}, err
	}
	var forged string
	accept := func(name string, m Marker) (ok bool) {
		if err != nil || p.Keys == nil {
			return err == nil
		}
		if ok, err = p.verify(ctx, store, name, m, authenticate); !ok {
			forged = name
		}
		return ok
	}
	accepted := slices.DeleteFunc(listed.markers, func(m Marker) bool { return !accept(dir+m.name(), m) })
	slices.Reverse(listed.bounds)
	newest := slices.IndexFunc(listed.bounds, func(b LagBound) bool { return accept(b.name(lineage), Marker{Lineage: lineage}) })
	if err != nil {
		return Markers{}, err
	}
	all, err := collectMarkers(accepted)
	all.Forged = forged
	all.Ping = listed.ping
	if newest >= 0 {
		all.Bound = listed.bounds[newest]
	}
	return all, err
}

// IsAuthentic reports whether either store has a claim, or its copy, from a holder of the master key. Without one, all claims are.
func (p *Pair) IsAuthentic(ctx context.Context, m Marker) (bool, error) {
	if p.Keys == nil {
		return true, nil
	}
	for _, store := range p.Stores() {
		for _, dir := range []string{"", copiesDir} {
			if ok, err := p.verify(ctx, store, dir+m.name(), m, true); ok || err != nil {
				return ok, err
			}
		}
	}
	return false, nil
}

// verify reports whether a marker is intact and, with authenticate, encrypted with a data key of a lineage that it names.
func (p *Pair) verify(ctx context.Context, store base.ObjectStore, name string, m Marker, authenticate bool) (bool, error) {
	if _, known := p.authentic.Load(name); known {
		return true, nil
	}
	data, err := objects{store}.get(ctx, name)
	if err != nil {
		return false, unlessRejected(err)
	}
	h, body, err := decodeHeader(name, data)
	if err != nil || !authenticate || h.key == 0 {
		return err == nil && !authenticate, nil
	}
	var failure error
	for _, holder := range append([]base.ObjectStore{store}, p.Stores()...) {
		for _, lineage := range []uint32{m.Lineage, m.Next} {
			reader, err := openReader(ctx, holder, &Lineage{ID: lineageName(lineage)}, p.Keys)
			if err == nil {
				_, err = reader.open(ctx, name, h, body)
			}
			if err == nil {
				p.authentic.Store(name, nil)
				return true, nil
			}
			failure = cmp.Or(failure, unlessRejected(err))
		}
	}
	return false, failure
}

// unlessRejected returns an error only if it is that of a store or a key service, and so says nothing about an object.
func unlessRejected(err error) error {
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		return nil
	}
	return err
}

// Prove returns an error unless this node could replay a lineage, and then take over from it.
func (p *Pair) Prove(ctx context.Context, store base.ObjectStore, lineage uint32) error {
	name, err := objects{store}.first(ctx, lineageName(lineage)+keysDir, "")
	if err == nil && name != "" {
		_, _, err = newestKey(ctx, store, lineage, p.Keys)
	}
	for _, store := range p.writable() {
		if err == nil {
			err = objects{store}.put(ctx, copiesDir+"probe", []byte(magic))
		}
	}
	return err
}

// Ping asks the primary of a lineage to extend its log.
func Ping(ctx context.Context, store base.ObjectStore, lineage uint32, at base.Version) error {
	return objects{store}.put(ctx, fmt.Sprintf("%s%s%s%016d", lineageName(lineage), markersDir, pingPrefix, at), []byte(magic))
}
