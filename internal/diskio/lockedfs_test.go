package diskio

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
)

func TestNothingReachesAReplacedDirectory(t *testing.T) {
	if PinsOpenFiles(OS()) {
		t.Skip("Windows moves no directory that is open")
	}
	dir := filepath.Join(t.TempDir(), "data")
	mustWork(t, os.Mkdir(dir, 0o700))
	lock := mustLock(t, vfs.Default, dir)
	defer lock.Close()
	mustWork(t, os.Rename(dir, dir+".old"))
	fsys, theirs, ours := lock.FS(vfs.Default), filepath.Join(dir, "theirs"), filepath.Join(dir, "ours")
	mustWork(t, os.Mkdir(dir, 0o700), os.WriteFile(theirs, nil, 0o600))
	failure := func(_ vfs.File, err error) error { return err }
	for name, err := range map[string]error{
		"create": failure(fsys.Create(ours, "")), "read": failure(fsys.Open(theirs)), "write": failure(fsys.OpenReadWrite(ours, "")),
		"reuse": failure(fsys.ReuseForWrite(theirs, ours, "")), "link": fsys.Link(theirs, ours), "rename": fsys.Rename(theirs, ours),
		"remove": fsys.Remove(theirs), "remove all": fsys.RemoveAll(theirs), "mkdir": fsys.MkdirAll(ours, 0o700),
	} {
		if !errors.Is(err, base.ErrUnavailable) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != "theirs" {
		t.Error(left, err)
	}
}
