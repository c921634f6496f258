package main

import (
	"errors"
	"io/fs"
	"log/slog"
	"net/http"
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
	if c.keyCommand != "" {
		return nil
	}
	files := flagvalue.List(c.keyFile)
	if len(files) == 0 || (c.restore != "" || c.standby.bootstrap) && len(files) == 1 { // the key of the backup or archive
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

// rotateKeys answers POST /api/storage/rotatekeys. The keys of a command are named by their fingerprints. They are read before
// the rotation, so that a key which is replaced meanwhile is not reported as unused.
func (s *server) rotateKeys(w http.ResponseWriter, r *http.Request) error {
	if s.keyCommand == "" {
		return workOf(s, s.rotatedKeys(), admin.RotateKeys)(w, r)
	}
	if err := s.mayManage(r); err != nil {
		return err
	}
	names, err := s.keyCommand.Fingerprints(r.Context())
	if err != nil {
		return refusedf(cache.ErrUnavailable, "%v", err)
	}
	keys := workJSON{KeyFile: names[0], OldKeyFiles: append(names[1:], flagvalue.List(s.keyFile)...)}
	return workOf(s, keys, admin.RotateKeys)(w, r)
}
