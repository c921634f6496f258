package archive

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/diskio"
)

// encryptedFormat is the format of the manifest of an encrypted backup. It has that of
// FormatVersion inside: in the clear, its digests would confirm a guess of the contents.
const encryptedFormat = 2

type encryptedManifest struct {
	Format int `json:"format"`
	// Created, Node and Cluster are those of the manifest, for lists of backups.
	Created time.Time `json:"created,omitzero"`
	Node    string    `json:"node,omitempty"`
	Cluster string    `json:"cluster,omitempty"`

	Key    []byte `json:"key"`    // wrapped
	Sealed []byte `json:"sealed"` // a manifest of FormatVersion
	// Others has the same key for the master keys of other nodes. Versions that do not know it pass over it.
	Others []cryptfs.SealedKey `json:"others,omitempty"`
}

// Keys are the key of a backup, in the forms in which its manifest has it.
type Keys struct {
	Wrapped []byte              // by the node that has made the backup
	Others  []cryptfs.SealedKey // for other nodes
}

// encode returns the manifest file.
func (m *encryptedManifest) encode() ([]byte, error) {
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	data := seal(bytes.TrimSuffix(body, []byte("\n}")))
	if len(data) > MaxManifestBytes {
		return nil, fmt.Errorf("%w: manifest of %d bytes", base.ErrTooLarge, len(data))
	}
	return data, nil
}

func encryptManifest(m *Manifest, manifest, key []byte, keys Keys) ([]byte, error) {
	var sealed bytes.Buffer
	w, err := cryptfs.NewSealWriter(&sealed, key)
	if err == nil {
		_, err = w.Write(manifest)
	}
	if err == nil {
		err = w.Close()
	}
	if err != nil {
		return nil, err
	}
	e := encryptedManifest{Format: encryptedFormat, Created: m.Created, Node: m.Node, Cluster: m.Cluster, Key: keys.Wrapped, Sealed: sealed.Bytes(), Others: keys.Others}
	return e.encode()
}

// decodeEncrypted returns the manifest of an encrypted backup; nil if it is one in the clear.
func decodeEncrypted(data []byte) (*encryptedManifest, error) {
	body, err := unseal(data)
	if err != nil {
		return nil, err
	}
	var m encryptedManifest
	if json.Unmarshal(append(bytes.Clone(body), "\n}"...), &m) != nil || m.Format != encryptedFormat {
		return nil, nil
	}
	return &m, nil
}

// open returns the key of the backup: that of the node that has made it, or of any other that it was sealed for.
func (m *encryptedManifest) open(unwrap Unwrap) (key []byte, err error) {
	if unwrap == nil {
		return nil, fmt.Errorf("%w: the backup is encrypted; provide a master key with --key-file or Encryption.Keys, or verify it on a node that has the key", base.ErrInvalid)
	}
	key, err = unwrap(m.Key)
	if err == nil {
		return key, nil
	}
	nodes := []string{m.Node}
	for i := range m.Others {
		other, fault := m.Others[i].Open(unwrap)
		if fault == nil {
			return other, nil
		}
		if cryptfs.IsNoAnswer(fault) { // this may be the right key, whatever the others are
			err = fault
		} else if !errors.Is(fault, base.ErrInvalid) && !cryptfs.IsNoAnswer(err) { // more than another master key
			err = errors.Join(err, fault)
		}
		nodes = append(nodes, m.Others[i].Node)
	}
	return nil, fmt.Errorf("%w; the backup can be opened with the master key of any of the nodes %q", err, nodes)
}

// decryptManifest returns the manifest of an encrypted backup and its key, or data as it is.
func decryptManifest(data []byte, unwrap Unwrap) (manifest, key []byte, err error) {
	m, err := decodeEncrypted(data)
	if err != nil {
		return nil, nil, err
	}
	if m == nil {
		return data, nil, nil
	}
	if key, err = m.open(unwrap); err != nil {
		return nil, nil, err
	}
	r, err := cryptfs.NewSealReader(bytes.NewReader(m.Sealed), key)
	if err == nil {
		manifest, err = io.ReadAll(r)
	}
	if errors.Is(err, base.ErrCorrupt) {
		err = corrupt("%v", err)
	}
	return manifest, key, err
}

// Rekey gives the encrypted backup in dir other keys, in the place of all that it had. rewrap is called with its key,
// and returns the new forms of that. Only the manifest is replaced, at once: after a crash it is the old or the new one.
func Rekey(dir string, unwrap Unwrap, rewrap func(key []byte) (Keys, error)) error {
	return changeKeys(dir, unwrap, func(key []byte, _ Keys) (Keys, error) { return rewrap(key) })
}

// AddKeys is like Rekey, but keeps the keys that the backup has.
func AddKeys(dir string, unwrap Unwrap, sealFor func(key []byte) ([]cryptfs.SealedKey, error)) error {
	return changeKeys(dir, unwrap, func(key []byte, keys Keys) (Keys, error) {
		added, err := sealFor(key)
		keys.Others = append(keys.Others, added...)
		return keys, err
	})
}

func changeKeys(dir string, unwrap Unwrap, rewrap func(key []byte, old Keys) (Keys, error)) error {
	a, err := Open(dir, unwrap)
	if err != nil {
		return err
	}
	defer func() { _ = a.Close() }()
	if a.key == nil {
		return fmt.Errorf("%w: the backup %s is not encrypted", base.ErrInvalid, a.dir)
	}
	data, err := a.root.ReadFile(ManifestName)
	var m *encryptedManifest
	if err == nil {
		m, err = decodeEncrypted(data)
	}
	if err != nil {
		return diskio.Typed("backup "+a.dir, err)
	}
	if m == nil {
		return errChanged(a.dir)
	}
	keys, err := rewrap(a.key, Keys{Wrapped: m.Key, Others: m.Others})
	if err != nil {
		return err
	}
	m.Key, m.Others = keys.Wrapped, keys.Others
	rekeyed, err := m.encode()
	if err != nil {
		return err
	}
	b := &Builder{dir: a.dir, root: a.root, create: createFile}
	// The file is created exclusively, so it keeps other calls out.
	if left, err := a.root.Stat(manifestTemp); err == nil {
		if time.Since(left.ModTime()).Abs() < rekeyTime {
			return fmt.Errorf("%w: backup %s is being rekeyed, or was moments ago; retry in %v", base.ErrUnavailable, a.dir, rekeyTime)
		}
		if err := a.root.Remove(manifestTemp); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return b.fault(manifestTemp, err)
		}
	}
	// A key service may be slow. Keys that another call has removed meanwhile must not return.
	if now, err := a.root.ReadFile(ManifestName); err != nil {
		return diskio.Typed("backup "+a.dir, err)
	} else if !bytes.Equal(now, data) {
		return errChanged(a.dir)
	}
	if err := b.replaceManifest(rekeyed); err != nil {
		return err
	}
	if err := b.syncNames(); err != nil {
		return &base.Error{Outcome: base.OutcomeUnknown, Shard: -1, Err: fmt.Errorf("%w; keep both the old and new keys, and retry with both", err)}
	}
	return nil
}

func errChanged(dir string) error {
	return fmt.Errorf("%w: another call has changed backup %s, so this one changed nothing; retry", base.ErrUnavailable, dir)
}

// rekeyTime is the age from which on a temporary manifest is that of an attempt that has ended.
const rekeyTime = 5 * time.Minute
