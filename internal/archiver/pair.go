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

// Pair holds the two archives that a site knows: its own, and that of the other site. It is safe for concurrent use.
type Pair struct {
	Own    base.ObjectStore // this site's archive; may be nil
	Source base.ObjectStore // the other site's archive; may be nil, or the same as Own
	Keys   cryptfs.Provider // nil without a master key
	// Confined reports that the site must write and delete only in Own, because it is not yet an established member of the pair.
	// It may be nil.
	Confined func() bool
	// RequestOf returns the request ID that a change of the feed records, or the zero ID. Only an Archiver needs it.
	RequestOf func(*storage.Change) base.RequestID

	authentic sync.Map                  // the set of the names of markers that were authenticated
	heartbeat atomic.Pointer[Heartbeat] // the last heartbeat that was written to Own
}

// Stores returns the stores that are set, the source first.
func (p *Pair) Stores() []base.ObjectStore {
	return slices.DeleteFunc([]base.ObjectStore{p.Source, p.Own}, func(s base.ObjectStore) bool { return s == nil })
}

func (p *Pair) isConfined() bool { return p.Confined != nil && p.Confined() }

// Destination returns the store to write to in place of store: Own if the site is confined (see Confined), and otherwise store itself.
// The result is nil for a confined site without an archive.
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

// PutMarker uploads a marker into its lineage. It is idempotent. If a master key is set but opens no keyring of the lineages that the
// marker names, PutMarker uploads the marker unencrypted, and returns an error.
func (p *Pair) PutMarker(ctx context.Context, store base.ObjectStore, m Marker) error {
	data, keyOf, sealErr := p.seal(ctx, store, m.name(), m.Lineage, m.Next)
	if err := cmp.Or(objects{store}.put(ctx, m.name(), data), sealErr); err != nil {
		return err
	}
	if keyOf != 0 && keyOf == m.Next { // the claimed lineage has no keyring, and its primary needs ours to verify the claim
		return p.ShareKeyring(ctx, m.Next)
	}
	return nil
}

// PutCopy is like PutMarker, but uploads the copy of a claim into copiesDir.
func (p *Pair) PutCopy(ctx context.Context, store base.ObjectStore, m Marker) error {
	name := copiesDir + m.name()
	data, _, sealErr := p.seal(ctx, store, name, m.Lineage, m.Next)
	return cmp.Or(objects{store}.put(ctx, name, data), sealErr)
}

// Publish puts a copy of a claim into each writable store that lacks one. The copies outlast the deletion of a lineage, and the
// loss of either store.
func (p *Pair) Publish(ctx context.Context, m Marker) (failures error) {
	name := copiesDir + m.name()
	for _, store := range p.writable() {
		found, err := objects{store}.first(ctx, name, "")
		if err == nil && found == "" {
			var data []byte
			if data, _, err = p.seal(ctx, p.Own, name, m.Next); err == nil || m.Lineage == 0 { // a claim on lineage 0 stops no primary, so it may be plain
				err = objects{store}.put(ctx, name, data)
			}
		}
		failures = cmp.Or(failures, err)
	}
	return failures
}

// seal returns the stored form of a marker. It encrypts the marker with the newest data key of the first of lineages that has one,
// which authenticates the name, and returns that lineage as keyOf. If it finds no key, it returns the marker unencrypted, with an
// error. It looks for the keyring in the store likely first, because the other store may hang.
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

// ReadMarkers lists the markers in a lineage. With a master key, it ignores corrupt markers and, if authenticate is set, also those
// that were not written by a holder of the master key. Markers.Forged names one of the ignored markers.
func (p *Pair) ReadMarkers(ctx context.Context, store base.ObjectStore, lineage uint32, authenticate bool) (Markers, error) {
	return p.readMarkers(ctx, store, "", lineage, authenticate)
}

// ReadCopies is like ReadMarkers, but reads the copies that Publish has written.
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

// IsAuthentic reports whether either store has the claim m, or its copy, written by a holder of the master key. Without a master key,
// every claim counts as authentic.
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
		return false, serviceFailure(err)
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
			failure = cmp.Or(failure, serviceFailure(err))
		}
	}
	return false, failure
}

// serviceFailure returns nil if err says that an object is corrupt or cannot be decrypted. It returns any other error, such as a
// failure of the store or of the key service, which says nothing about the object.
func serviceFailure(err error) error {
	if errors.Is(err, base.ErrCorrupt) || errors.Is(err, base.ErrInvalid) {
		return nil
	}
	return err
}

// CheckReplayAndWrite returns an error unless this node could replay a lineage and then take over from it: the master key must open the lineage's
// newest keyring, and the site must be able to write to its stores.
func (p *Pair) CheckReplayAndWrite(ctx context.Context, store base.ObjectStore, lineage uint32) error {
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
