package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/keycommand"
)

// createKey makes the key of a data directory that is about to be encrypted, if there is none yet.
func (c *config) createKey(log *slog.Logger, read ...string) error {
	if files := flagvalue.List(c.keyFile); c.keyCommand == "" && len(files) > 0 && files[0] == "" {
		log.Warn("--key-file starts with a comma, which turns encryption off: new backups are unencrypted, and so is the data after rotate-keys")
	}
	file, err := c.keyToCreate(read...)
	if file == "" {
		return err
	}
	if err := cache.NewKeyFile(file); err != nil {
		return err
	}
	log.Warn("created a master key; keep a copy elsewhere, because the data cannot be read without it", "key_file", file)
	return nil
}

// keyToCreate returns the key file that a start creates, or "". If the data directory is encrypted already, a missing key was named
// wrong; so it was if directories that are to be read are encrypted, and no other key is named.
func (c *config) keyToCreate(read ...string) (string, error) {
	files := flagvalue.List(c.keyFile)
	ofSource := (c.restore != "" || c.standby.bootstrap) && len(files) == 1 // the key of the backup or archive
	ofCluster := c.cluster.noReplicas                                       // a new key would end with the gateway
	if c.keyCommand != "" || len(files) == 0 || ofSource || ofCluster || files[0] == "" {
		return "", nil
	}
	known := []string{files[0], c.keysFile()}
	for _, dir := range read {
		if len(files) == 1 {
			known = append(known, filepath.Join(dir, "KEYS"))
		}
	}
	for _, path := range known {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return "", err // nil if it is there
		}
	}
	return files[0], nil
}

// keysFile returns the file with the wrapped data keys.
func (c *config) keysFile() string { return filepath.Join(c.dataDir, "KEYS") }

// wrappedKey returns a data key of the directory as the master key has wrapped it, or nil if there is none that can be read.
func (c *config) wrappedKey() []byte {
	if c.storeDir() == "" {
		return nil
	}
	var record struct{ Keys []struct{ Wrapped []byte } }
	data, err := os.ReadFile(c.keysFile())
	if err != nil || json.NewDecoder(bytes.NewReader(data)).Decode(&record) != nil || len(record.Keys) == 0 { // a checksum follows the JSON
		return nil
	}
	return record.Keys[0].Wrapped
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
	keys := s.rotatedKeys()
	if s.keyCommand != "" {
		if err := s.checkAdminPermission(r); err != nil {
			return err
		}
		names, err := s.keyCommand.Fingerprints(r.Context())
		if err != nil {
			return refusedf(cache.ErrUnavailable, "%v", err)
		}
		keys = workJSON{KeyFile: names[0], OldKeyFiles: append(names[1:], flagvalue.List(s.keyFile)...)}
	}
	if before := s.wrappedKey(); keys.KeyFile != "" && before != nil {
		keys.complete = func(out *workJSON) error { return s.compareKeys(r.Context(), before, out) }
	}
	return workOf(s, keys, admin.RotateKeys)(w, r)
}

// compareKeys finds the master key that wraps the data keys after a rotation, and whether it had also wrapped an earlier one. A file or
// a vault may hold another key than at the start, so neither the settings nor the number of keys can tell.
func (c *config) compareKeys(ctx context.Context, before []byte, out *workJSON) (err error) {
	out.KeyFingerprint, out.KeyChanged, err = keycommand.Compare(ctx, c.keyCommand, out.KeyFile, before, c.wrappedKey())
	if err != nil {
		return fmt.Errorf("%w: the keys were rotated, but it is unknown which master key they need now; keep all keys and rotate again: %v", cache.ErrIndeterminate, err)
	}
	if c.keyCommand != "" {
		out.KeyFile = out.KeyFingerprint
		out.OldKeyFiles = slices.DeleteFunc(out.OldKeyFiles, func(name string) bool { return name == out.KeyFile })
	}
	return nil
}
