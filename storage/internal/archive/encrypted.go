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

// encryptedFormat is the manifest format of an encrypted backup. Such a manifest contains an ordinary one in encrypted form, because
// plaintext digests would let an attacker confirm a guess at the contents.
const encryptedFormat = 2

// encryptedManifest is the manifest file of an encrypted backup.
type encryptedManifest struct {
	Format int `json:"format"`
	// Created, Node and Cluster repeat the fields of the inner manifest, so that backups can be listed without a key.
	Created time.Time `json:"created,omitzero"`
	Node    string    `json:"node,omitempty"`
	Cluster string    `json:"cluster,omitempty"`

	Key    []byte `json:"key"`    // the key of the backup, wrapped with the master key of Node
	Sealed []byte `json:"sealed"` // the encrypted inner manifest, which has FormatVersion
	// Others holds the key of the backup, encrypted for the master keys of other nodes. Older releases ignore this field.
	Others []cryptfs.SealedKey `json:"others,omitempty"`
}

// Keys holds the encrypted forms of a backup's key, as they are stored in the manifest.
type Keys struct {
	Wrapped []byte              // wrapped with the master key of the node that created the backup
	Others  []cryptfs.SealedKey // encrypted for the master keys of other nodes
}

// encode returns the manifest file.
func (m *encryptedManifest) encode() ([]byte, error) {
	body, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return nil, err
	}
	data := appendChecksum(bytes.TrimSuffix(body, []byte("\n}")))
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

// decodeEncrypted decodes the manifest of an encrypted backup. It returns nil if the backup is not encrypted.
func decodeEncrypted(data []byte) (*encryptedManifest, error) {
	body, err := stripChecksum(data)
	if err != nil {
		return nil, err
	}
	var m encryptedManifest
	if json.Unmarshal(append(bytes.Clone(body), "\n}"...), &m) != nil || m.Format != encryptedFormat {
		return nil, nil
	}
	return &m, nil
}

// open returns the key of the backup. unwrap may use the master key of the node that created it, or of any node in Others.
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
		if cryptfs.IsProviderUnavailable(fault) { // an unavailable provider may have the right key, so this error takes precedence
			err = fault
		} else if !errors.Is(fault, base.ErrInvalid) && !cryptfs.IsProviderUnavailable(err) { // a failure other than a wrong master key
			err = errors.Join(err, fault)
		}
		nodes = append(nodes, m.Others[i].Node)
	}
	return nil, fmt.Errorf("%w; the backup can be opened with the master key of any of the nodes %q", err, nodes)
}

// decryptManifest returns the inner manifest and the key of an encrypted backup. For an unencrypted one, it returns data and no key.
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

// Rekey replaces all master keys of the encrypted backup in dir. rewrap is called with the key of the backup, and returns its new
// encrypted forms. Only the manifest changes, and it is replaced atomically.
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
	// The temporary manifest is created exclusively, so it acts as a lock against concurrent calls. Remove it only if it is stale.
	if left, err := a.root.Stat(manifestTemp); err == nil {
		if time.Since(left.ModTime()).Abs() < staleManifestAge {
			return fmt.Errorf("%w: backup %s is being rekeyed, or was moments ago; retry in %v", base.ErrUnavailable, a.dir, staleManifestAge)
		}
		if err := a.root.Remove(manifestTemp); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return b.fault(manifestTemp, err)
		}
	}
	// A key service may be slow, so check that the manifest is unchanged. Otherwise keys that another call has removed would return.
	if now, err := a.root.ReadFile(ManifestName); err != nil {
		return diskio.Typed("backup "+a.dir, err)
	} else if !bytes.Equal(now, data) {
		return errChanged(a.dir)
	}
	if err := b.replaceManifest(rekeyed); err != nil {
		return err
	}
	if err := b.syncDir(); err != nil {
		return &base.Error{Outcome: base.OutcomeUnknown, Shard: -1, Err: fmt.Errorf("%w; keep both the old and new keys, and retry with both", err)}
	}
	return nil
}

func errChanged(dir string) error {
	return fmt.Errorf("%w: another call has changed backup %s, so this one changed nothing; retry", base.ErrUnavailable, dir)
}

// staleManifestAge is the age from which a temporary manifest counts as left over from a failed attempt.
const staleManifestAge = 5 * time.Minute
