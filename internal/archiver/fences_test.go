package archiver

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

// createOnlyStore is a bucket that demands If-None-Match. It counts the age of objects in days.
type createOnlyStore struct {
	base.ObjectStore
	mayDelete bool
	today     int
	written   map[string]int
}

func (s *createOnlyStore) Put(ctx context.Context, name string, data []byte) error {
	if _, exists := s.written[name]; exists {
		return nil
	}
	s.written[name] = s.today
	return s.ObjectStore.Put(ctx, name, data)
}

func (s *createOnlyStore) Delete(ctx context.Context, name string) error {
	if !s.mayDelete {
		return fs.ErrPermission
	}
	delete(s.written, name)
	return s.ObjectStore.Delete(ctx, name)
}

func (s *createOnlyStore) CreatesOnly() bool { return true }

// nextDay lets a lifecycle rule expire the objects that are three days old.
func (s *createOnlyStore) nextDay(t *testing.T) {
	s.today++
	for name, day := range s.written {
		if s.today-day < 3 {
			continue
		}
		delete(s.written, name)
		if err := s.ObjectStore.Delete(t.Context(), name); err != nil {
			t.Fatal(err)
		}
	}
}

func TestFencesOutliveALifecycleRuleInACreateOnlyBucket(t *testing.T) {
	claim := Marker{Kind: MarkSuccessor, Lineage: 1, Version: 5, Next: 2, At: 6}
	fences := []string{lineageName(1) + keysDir + "0000000000000001-0000000000000002", claim.name(), LagBound{Sequence: 1}.name(1), copiesDir + claim.name()}
	for _, mayDelete := range []bool{true, false} {
		ctx, store := t.Context(), &createOnlyStore{ObjectStore: DirStore(t.TempDir()), mayDelete: mayDelete, written: map[string]int{}}
		o := objects{store}
		listed := func() (names []string) {
			if err := o.each(ctx, "", func(info base.ObjectInfo) bool { names = append(names, info.Name); return true }); err != nil {
				t.Fatal(err)
			}
			return names
		}
		for _, name := range fences {
			if err := o.put(ctx, name, []byte(name)); err != nil {
				t.Fatal(err)
			}
		}
		for range 7 {
			if err := o.renew(ctx, ""); err != nil {
				t.Fatal(err)
			}
			store.nextDay(t)
			if names := listed(); !slices.Equal(names, fences) {
				t.Fatalf("on day %d the archive has %q", store.today, names)
			}
			for _, name := range fences {
				if data, err := o.get(ctx, name); err != nil || string(data) != name {
					t.Fatalf("on day %d, %s has %q: %v", store.today, name, data, err)
				}
			}
			if mayDelete && len(store.written) > 2*len(fences) {
				t.Errorf("on day %d the bucket has %v", store.today, store.written)
			}
		}
		store.mayDelete = true
		if err := o.delete(ctx, fences[0]); err != nil || !slices.Equal(listed(), fences[1:]) {
			t.Errorf("after a deletion the archive has %q: %v", listed(), err)
		}
		if _, err := o.get(ctx, fences[0]); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("a deleted keyring: %v", err)
		}
	}
}
