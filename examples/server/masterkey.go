package main

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
)

// createKey makes the key of a data directory that is about to be encrypted, if there is none
// yet. If that directory is encrypted already, the key was named wrong; so it was if directories that are to be read are
// encrypted, and no other key is named.
func (c *config) createKey(log *slog.Logger, read ...string) error {
	files := flagvalue.List(c.keyFile)
	if len(files) == 0 || c.restore != "" && len(files) == 1 { // the key of the backup
		return nil
	}
	file := files[0]
	if file == "" {
		log.Warn("--key-file starts with a comma, which turns encryption off: new backups are unencrypted, and so is the data after rotate-keys")
		return nil
	}
	known := []string{file, filepath.Join(c.dataDir, "KEYS")}
	for _, dir := range read {
		if len(files) == 1 {
			known = append(known, filepath.Join(dir, "KEYS"))
		}
	}
	for _, path := range known {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return err // nil if it is there
		}
	}
	if err := cache.NewKeyFile(file); err != nil {
		return err
	}
	log.Warn("created a master key; keep a copy elsewhere, because the data cannot be read without it", "key_file", file)
	return nil
}

// rotatedKeys says which master key a rotation leaves needed, and which ones not. Without a new key the old ones still wrap the data keys.
func (c *config) rotatedKeys() workJSON {
	files := flagvalue.List(c.keyFile)
	if len(files) == 0 || files[0] == "" {
		return workJSON{}
	}
	current := files[0]
	old := slices.DeleteFunc(files[1:], func(file string) bool { return file == "" || filepath.Clean(file) == filepath.Clean(current) })
	return workJSON{KeyFile: current, OldKeyFiles: old}
}
