package journal

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/internal/node/internal/standby"
)

const (
	// FileName is the file that preserves the node's latest events across restarts.
	FileName = "EVENTS"
	// fileVersion is the version of the file's format.
	fileVersion = 1
	// saveInterval is the time between writes of the file. During an incident, there may be an event every second.
	saveInterval = 10 * time.Second
	// rereadInterval is the time between attempts to reread an unreadable data file. It is long because a bad sector stalls the disk
	// for seconds.
	rereadInterval = time.Minute
)

// Files reads and writes the small metadata files of a data directory.
type Files interface {
	Load(name string, check func([]byte) error) ([]byte, error)
	Save(name string, data []byte) error
}

// Data is the journal's view of the store. The journal remembers a corrupt file of the store across a restart.
type Data interface {
	DamagedFile() string
	UnreadableFile() string
	Recheck(ctx context.Context, path string) error
}

// contents is what the file holds.
type contents struct {
	Version int                 `json:"version"`
	Events  []base.ClusterEvent `json:"events"` // the oldest first
	// Damaged is the path of a data file in which a read has found corruption.
	Damaged string `json:"damaged,omitempty"`
	// Unfinalized is when this release first ran on the directory, until the upgrade is finalized. The previous release drops
	// the field, so the time starts again after a rollback.
	Unfinalized time.Time `json:"unfinalized,omitzero"`
	// PeerKeys is also dropped by a rollback. That is intended, because the keys would become stale in the meantime.
	PeerKeys PeerKeys `json:"peer_keys,omitzero"`
	// DirectoryID is a random ID of the data directory. A restored directory gets a new one, and so does this directory after a
	// rollback.
	DirectoryID string `json:"directory_id,omitempty"`
	// Site is the initial site state that a restore or a recovery leaves for the first start.
	Site standby.Origin `json:"site,omitempty"`
	// Firing lists the alerts that have been raised and not yet reported as resolved.
	Firing []base.Alert `json:"firing,omitempty"`
}

// encode returns JSON with a checksum.
func (s contents) encode() []byte {
	s.Version = fileVersion
	body, err := json.Marshal(s)
	if err != nil {
		return nil // only possible with a time beyond the year 9999
	}
	return wire.AppendChecksum(body)
}

// decode is the inverse of encode.
func decode(buf []byte) (contents, error) {
	body, ok := wire.VerifyChecksum(buf)
	var saved contents
	if !ok || json.Unmarshal(body, &saved) != nil || saved.Version < 1 || len(saved.Events) > MaxEvents {
		return contents{}, fmt.Errorf("%w: %s is corrupt", base.ErrCorrupt, FileName)
	}
	if saved.Version > fileVersion {
		return contents{}, fmt.Errorf("%w: %s has version %d; this version supports up to %d", base.ErrInvalid, FileName, saved.Version, fileVersion)
	}
	return saved, nil
}

// Load reads the events from before this start, and returns the site state that SaveOrigin has stored, if any. A corrupt file is
// ignored. Load fails only if the process is out of file descriptors or memory.
func (j *Journal) Load() (standby.Origin, error) {
	buf, err := j.cfg.Files.Load(FileName, func(buf []byte) error {
		_, err := decode(buf)
		return err
	})
	if diskio.IsExhausted(err) {
		return nil, err
	}
	var saved contents
	if err == nil && buf != nil {
		saved, err = decode(buf)
	}
	if err != nil {
		j.cfg.Logger.Warn("cannot load events from before this start", "error", err)
	}
	j.list, j.unfinalized, j.peerKeys, j.firing = saved.Events, saved.Unfinalized, saved.PeerKeys, saved.Firing
	j.directoryID = saved.DirectoryID
	if j.directoryID == "" {
		j.directoryID = rand.Text()
		j.unsaved = true
	}
	if saved.Damaged != "" {
		j.suspect.Store(&saved.Damaged)
	}
	return saved.Site, nil
}

// DirectoryID returns a random ID of the data directory.
func (j *Journal) DirectoryID() string { return j.directoryID }

// Run periodically saves the events and rechecks corrupt or unreadable data files, until ctx is done.
func (j *Journal) Run(ctx context.Context) {
	ticker := time.NewTicker(saveInterval)
	defer ticker.Stop()
	reread := time.NewTicker(rereadInterval)
	defer reread.Stop()
	for {
		j.RecheckDamage(ctx)
		j.Save()
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		case <-reread.C:
			if path := j.cfg.Data.UnreadableFile(); path != "" {
				_ = j.cfg.Data.Recheck(ctx, path) // a failure is retried at the next tick
			}
		}
	}
}

// RecheckDamage rereads the data file that was corrupt before this start. Otherwise the node would count as healthy until a call
// needs that file.
func (j *Journal) RecheckDamage(ctx context.Context) {
	if path := j.suspect.Load(); path != nil && j.cfg.Data.Recheck(ctx, *path) == nil {
		j.suspect.Store(nil)
	}
}

// Save writes the file if something has changed.
func (j *Journal) Save() {
	if !j.cfg.CanSave() {
		return
	}
	damaged := j.cfg.Data.DamagedFile()
	if suspect := j.suspect.Load(); damaged == "" && suspect != nil {
		damaged = *suspect
	}
	j.mu.Lock()
	saved := contents{Events: j.list, Damaged: damaged, Unfinalized: j.unfinalized, PeerKeys: j.peerKeys, Firing: j.firing, DirectoryID: j.directoryID}
	unsaved, file := j.unsaved, saved.encode()
	j.unsaved = false
	j.mu.Unlock()
	if !unsaved {
		return
	}
	if err := j.cfg.Files.Save(FileName, file); err != nil {
		j.cfg.Logger.Warn("cannot save recent events", "error", err)
		j.mu.Lock()
		j.unsaved = true
		j.mu.Unlock()
	}
}

// SaveOrigin writes the events file of a newly restored or recovered directory. Its only event says where the data came from.
func SaveOrigin(files Files, origin base.ClusterEvent, site standby.Origin) error {
	var j Journal
	origin.Kind = KindCall
	j.Add(origin)
	return files.Save(FileName, contents{Events: j.list, Site: site}.encode())
}
