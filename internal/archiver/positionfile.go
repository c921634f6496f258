package archiver

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/storage"
)

const (
	// positionFileName is the file that holds what a node must know about its archive if it restarts while the store is unavailable.
	// The node also works if the file is lost.
	positionFileName    = "ARCHIVE"
	positionFileVersion = 1
	// positionSaveInterval is the time between two writes of the file.
	positionSaveInterval = 10 * time.Second
	// positionInterval is how often the watch history is told up to which version changes have been archived.
	positionInterval = time.Second
	// lastUploadWait is how long a closing node waits for its last upload before it saves the file.
	lastUploadWait = time.Second
)

// savedPosition is the contents of the file, as JSON with a checksum.
type savedPosition struct {
	Version int `json:"version"`
	Position
	Dir string `json:"dir,omitempty"` // the path of the archive that reached this position, if it is a directory
}

func encodeSavedPosition(saved savedPosition) []byte {
	body, _ := json.Marshal(saved) // numbers and strings can always be encoded
	return wire.AppendChecksum(body)
}

func decodeSavedPosition(buf []byte) (saved savedPosition, _ error) {
	body, ok := wire.VerifyChecksum(buf)
	if !ok || json.Unmarshal(body, &saved) != nil || saved.Version != positionFileVersion {
		return savedPosition{}, fmt.Errorf("%w: %s is corrupt or has an unknown version", base.ErrCorrupt, positionFileName)
	}
	return saved, nil
}

// PositionFile publishes the Position of an archiver: to the node's watch history, which keeps unarchived changes, and to the file
// positionFileName.
type PositionFile struct {
	archiver *Archiver
	files    storage.Files
	canSave  func() bool
	loaded   savedPosition
	saved    savedPosition
}

// LoadPosition reads the position file, and passes its contents to the archiver and its store. canSave reports whether the file may
// be written at the moment.
func (a *Archiver) LoadPosition(files storage.Files, canSave func() bool) *PositionFile {
	f := &PositionFile{archiver: a, files: files, canSave: canSave}
	buf, err := files.Load(positionFileName, func(buf []byte) error {
		_, err := decodeSavedPosition(buf)
		return err
	})
	if err == nil && buf != nil {
		f.loaded, err = decodeSavedPosition(buf)
	}
	if err != nil {
		a.logger.Warn("cannot load the position of the archive", "error", err)
	}
	f.saved = f.loaded
	a.Learn(Position{Enabled: a.source.Now()})
	a.Learn(f.loaded.Position)
	if share, ok := a.opts.Store.(*Share); ok && f.loaded.Dir == a.dir() {
		share.MustExist()
	}
	return f
}

// dir returns the directory of the archive, or "" for another kind of store.
func (a *Archiver) dir() string {
	if share, ok := a.opts.Store.(*Share); ok {
		return string(share.DirStore)
	}
	return ""
}

// Lineage returns the lineage that was archived before the node started.
func (f *PositionFile) Lineage() string { return f.loaded.Lineage }

// Keep reports the position to setArchived and saves it, until ctx ends. stopped is closed after the archiver's last upload.
func (f *PositionFile) Keep(ctx context.Context, stopped <-chan struct{}, setArchived func(base.Version)) {
	var savedAt time.Time
	for backoff.Sleep(ctx, positionInterval) {
		setArchived(f.archiver.Position().Archived)
		if time.Since(savedAt) >= positionSaveInterval {
			f.save()
			savedAt = time.Now()
		}
	}
	select {
	case <-stopped:
	case <-time.After(lastUploadWait):
	}
	f.save()
}

func (f *PositionFile) save() {
	next := savedPosition{Version: positionFileVersion, Position: f.archiver.Position(), Dir: f.loaded.Dir}
	if next.Archived > f.loaded.Archived {
		next.Dir = f.archiver.dir()
	}
	if next == f.saved || !f.canSave() {
		return
	}
	if err := f.files.Save(positionFileName, encodeSavedPosition(next)); err != nil {
		f.archiver.logger.Warn("cannot save the position of the archive", "error", err)
		return
	}
	f.saved = next
}
