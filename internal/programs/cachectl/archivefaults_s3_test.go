package cachectl

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/s3test"
)

func testEmptiedBucket(t *testing.T, service s3test.Server) {
	const url = "s3://bank/emptied"
	s, endpoint := startServers(t, 1), "--s3-endpoint="+service.Endpoint
	s.launch(0, "--archive", url, endpoint, "--shards=1")
	s.eventually(exitOK, "nodes       node1", "archive", "status")
	s.eventually(exitOK, "last backup just now", "status")
	store := s3test.Open(t, service.Config("emptied"))
	for object, err := range store.List(t.Context(), "") {
		if err := errors.Join(err, store.Delete(t.Context(), object.Name)); err != nil {
			t.Fatal(err)
		}
	}
	s.eventually(exitOK, "Lost objects:", "archive", "status")
	s.eventually(exitNo, "the archive has lost objects", "doctor")
	cachectl(t, "restore", url, endpoint, "--into", filepath.Join(t.TempDir(), "data")).want(t, exitOK, "Restored")
	cachectl(t, "--server", s.Seeds(), "archive", "base").want(t, exitOK, "new base backup")
	cachectl(t, "--server", s.Seeds(), "archive", "status", "--full").want(t, exitOK, "bases: 2")
}

func testClone(t *testing.T, service s3test.Server) {
	const url = "s3://bank/cloned"
	original, clone, endpoint := startServers(t, 1), startServers(t, 1), "--s3-endpoint="+service.Endpoint
	original.launch(0, "--archive", url, endpoint, "--shards=1")
	original.eventually(exitOK, "restorable", "archive", "status")
	original.end(0, os.Kill)
	if err := os.CopyFS(filepath.Join(clone.Dir, "data1"), os.DirFS(filepath.Join(original.Dir, "data1"))); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*servers{original, clone} {
		s.launch(0, "--archive", url, endpoint)
		s.awaitRestorable(time.Now())
	}
	for _, s := range []*servers{clone, original} {
		before := time.Now()
		s.eventually(exitOK, "", "put", "k", "", s.Dir)
		s.awaitRestorable(before)
	}
	original.eventually(exitNo, "Conflict:", "archive", "status")
	into := filepath.Join(t.TempDir(), "data")
	cachectl(t, "archive", "verify", url, endpoint).want(t, exitNo, "two histories")
	cachectl(t, "restore", url, endpoint, "--into", into).want(t, exitFailed, "two histories")
	clone.end(0, os.Kill)
	original.eventually(exitOK, "new base backup", "archive", "base")
	cachectl(t, "restore", url, endpoint, "--into", into).want(t, exitOK, "Restored")
}

// testListAfter uses the positions from which archive status lists: inside a directory, in a missing one, and after a lineage.
func testListAfter(t *testing.T, service s3test.Server) {
	store := s3test.Open(t, service.Config("middle"))
	names := []string{"a/log/1/11", "a/log/3/31", "a/log/3/32", "a/log/4/41", "a/parts/1", "b/log/1/11"}
	for _, name := range names {
		if err := store.Put(t.Context(), name, []byte("x")); err != nil {
			t.Fatal(err)
		}
	}
	for from, want := range map[[2]string][]string{
		{"a/log/", "a/log/0/0"}: names[:4], {"a/log/", "a/log/2/0"}: names[1:4], {"a/log/", "a/log/3/0"}: names[1:4],
		{"a/log/", "a/log/5/0"}: nil, {"", "a0"}: names[5:],
	} {
		var got []string
		for object, err := range store.ListAfter(t.Context(), from[0], from[1]) {
			if err != nil {
				t.Fatal(err)
			}
			got = append(got, object.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", from, got, want)
		}
	}
}
