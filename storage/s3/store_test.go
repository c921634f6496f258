package s3_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/s3test"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage/s3"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func list(ctx context.Context, store *s3.Store, prefix string) (names []string, err error) {
	for object, err := range store.List(ctx, prefix) {
		if err != nil {
			return names, err
		}
		names = append(names, object.Name)
	}
	return names, nil
}

func TestRealServer(t *testing.T) {
	testkit.CITier(t)
	server := s3test.Start(t)
	for name, test := range map[string]func(*testing.T, s3test.Server){
		"objects": testObjects, "long listing": testLongListing, "retries": testRetries, "refusals": testRefusals,
		"encryption policy": testEncryptionPolicy, "create-only policy": testCreateOnlyPolicy,
	} {
		t.Run(name, func(t *testing.T) { test(t, server) })
	}
}

func testObjects(t *testing.T, server s3test.Server) {
	ctx := t.Context()
	store, neighbor := s3test.Open(t, server.Config("/a b+c/prod/")), s3test.Open(t, server.Config("a b+c/prod2"))
	objects := map[string][]byte{"x/empty": {}, "x/large": bytes.Repeat([]byte("0123456789"), 900_000), "y": []byte("y")}
	for name, data := range objects {
		if err := errors.Join(store.Put(ctx, name, data), neighbor.Put(ctx, name, []byte("other"))); err != nil {
			t.Fatal(err)
		}
		if got, err := store.Get(ctx, name); err != nil || !bytes.Equal(got, data) {
			t.Errorf("get %s: %d bytes, %v", name, len(got), err)
		}
	}
	for object, err := range store.List(ctx, "") {
		if data, ok := objects[object.Name]; err != nil || !ok || object.Bytes != int64(len(data)) {
			t.Errorf("listed %+v, %v", object, err)
		}
	}
	if err := errors.Join(store.Delete(ctx, "x/large"), store.Delete(ctx, "x/large")); err != nil {
		t.Error(err)
	}
	if _, err := store.Get(ctx, "x/large"); !errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "s3://bank/a b+c/prod/x/large") {
		t.Errorf("get a deleted object: %v", err)
	}
	for prefix, want := range map[string][]string{"": {"x/empty", "y"}, "x/": {"x/empty"}, "x/em": {"x/empty"}, "z/": nil} {
		if got, err := list(ctx, store, prefix); err != nil || !slices.Equal(got, want) {
			t.Errorf("list %q: %q, %v", prefix, got, err)
		}
	}
}

func testLongListing(t *testing.T, server s3test.Server) {
	store := s3test.Open(t, server.Config("long"))
	var want []string
	var uploads errgroup.Group
	uploads.SetLimit(8)
	for i := range 1100 {
		name := fmt.Sprintf("%d/log/%04d", i/400, i)
		want = append(want, name)
		uploads.Go(func() error { return store.Put(t.Context(), name, []byte(name)) })
	}
	if err := uploads.Wait(); err != nil {
		t.Fatal(err)
	}
	if got, err := list(t.Context(), store, ""); err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %d of %d objects: %v", len(got), len(want), err)
	}

	firstPageOnly := server.Proxy(t, func(r *http.Request) s3test.Fault {
		if r.URL.Query().Has("continuation-token") {
			return s3test.Deny
		}
		return s3test.None
	})
	if got, err := list(t.Context(), s3test.Open(t, firstPageOnly.Config("long")), ""); err == nil || len(got) != 1000 {
		t.Errorf("the second page failed: %d objects, %v", len(got), err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	var last error
	for _, last = range store.List(ctx, "") {
		cancel()
	}
	cancel()
	if !errors.Is(last, context.Canceled) {
		t.Errorf("a canceled listing ended with %v", last)
	}
}

// testRetries fails every other request, starting with the first.
func testRetries(t *testing.T, server s3test.Server) {
	for _, fault := range []s3test.Fault{s3test.SlowDown, s3test.LoseResponse, s3test.CutResponse} {
		var requests atomic.Int64
		config := server.Proxy(t, func(*http.Request) s3test.Fault {
			if requests.Add(1)%2 == 1 {
				return fault
			}
			return s3test.None
		}).Config(fmt.Sprint("retries", fault))
		config.Region = "us-east-1"
		ctx, store, data := t.Context(), s3test.Open(t, config), bytes.Repeat([]byte("data"), 10_000)
		if err := store.Put(ctx, "a", data); err != nil {
			t.Fatalf("fault %d: %v", fault, err)
		}
		requests.Store(0)
		if got, err := store.Get(ctx, "a"); err != nil || !bytes.Equal(got, data) || requests.Load() != 2 {
			t.Errorf("fault %d: got %d bytes in %d requests: %v", fault, len(got), requests.Load(), err)
		}
		if got, err := list(ctx, store, ""); err != nil || !slices.Equal(got, []string{"a"}) {
			t.Errorf("fault %d: listed %q: %v", fault, got, err)
		}
		if err := store.Delete(ctx, "a"); err != nil {
			t.Errorf("fault %d: %v", fault, err)
		}
	}
}

func testRefusals(t *testing.T, server s3test.Server) {
	wrongSecret, wrongID, noBucket := server.Config("p"), server.Config("p"), server.Config("p")
	wrongSecret.SecretAccessKey, wrongID.AccessKeyID, noBucket.Bucket = "wrong-secret", "WRONGID", "missing"
	for _, config := range []s3.Config{wrongSecret, wrongID} {
		ctx, store := t.Context(), s3test.Open(t, config)
		_, getErr := store.Get(ctx, "a")
		_, listErr := list(ctx, store, "")
		for _, err := range []error{getErr, listErr, store.Put(ctx, "a", []byte("a")), store.Delete(ctx, "a")} {
			if !errors.Is(err, fs.ErrPermission) {
				t.Errorf("with wrong credentials: %v", err)
			}
		}
	}
	// A missing bucket must not look like an empty archive.
	store := s3test.Open(t, noBucket)
	_, getErr := store.Get(t.Context(), "a")
	_, listErr := list(t.Context(), store, "")
	for _, err := range []error{getErr, listErr} {
		if !errors.Is(err, base.ErrInvalid) || errors.Is(err, fs.ErrNotExist) || !strings.Contains(err.Error(), "NoSuchBucket") {
			t.Errorf("without the bucket: %v", err)
		}
	}
}
