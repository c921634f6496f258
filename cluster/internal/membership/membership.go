// Package membership has what a data directory knows of its cluster, and how a node names itself to others.
package membership

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/wire"
)

// File is the name of the file.
const File = "MEMBERSHIP"

// fileVersion is its version.
const fileVersion = 1

// Membership says which cluster a data directory belongs to. It is on the disk before the node acts on
// it.
type Membership struct {
	Version   int    `json:"version"`
	Directory string `json:"directory"` // random id of the data directory
	Node      string `json:"node"`
	Boot      uint64 `json:"boot"` // rises with each start, and at an interval while the node runs
	// Boots are the boot numbers that the catalog may have: see catalog.Boots.
	Boots []uint64 `json:"boots,omitempty"`
	// LogMark has been durable in the raft log. A log with a lower mark is an older copy, or was lost.
	LogMark uint64 `json:"log_mark,omitempty"`
	// Cluster is empty until the node has founded or joined a cluster.
	Cluster string `json:"cluster,omitempty"`
	Shards  int    `json:"shards,omitempty"`
	// Founders are the nodes that founded the cluster, if this is one of them.
	Founders []Founder `json:"founders,omitempty"`
	// Founded is when that was, by the clock of this node.
	Founded int64 `json:"founded_us,omitempty"`
}

// Founder is a node that founds a cluster.
type Founder struct {
	ID        string `json:"id"`
	Directory string `json:"directory"`
	Addr      string `json:"addr"`
	Zone      string `json:"zone,omitempty"`
}

// Encode returns JSON with a checksum.
func (m *Membership) Encode() []byte {
	m.Version = fileVersion
	body, err := json.Marshal(m)
	if err != nil {
		panic(err) // a struct of strings and numbers
	}
	return wire.AppendChecksum(body)
}

// Decode is the inverse of encode.
func Decode(buf []byte) (*Membership, error) {
	corrupt := func(why string) (*Membership, error) {
		return nil, fmt.Errorf("%w: %s: %s", base.ErrCorrupt, File, why)
	}
	body, ok := wire.VerifyChecksum(buf)
	if !ok {
		return corrupt("checksum does not match")
	}
	var m Membership
	if err := json.Unmarshal(body, &m); err != nil {
		return corrupt("not JSON")
	}
	if m.Version > fileVersion {
		return nil, fmt.Errorf("%w: %s has version %d; this version knows up to %d", base.ErrInvalid, File, m.Version, fileVersion)
	}
	if m.Version < 1 || len(m.Directory) != 32 || m.Node == "" || (m.Cluster != "" && (m.Shards < 1 || m.Shards > base.MaxShards)) {
		return corrupt("impossible values")
	}
	return &m, nil
}

// Files are the small files of a node. Load returns nil if there is none with the name, and the error of check if both copies
// are damaged.
type Files interface {
	Load(name string, check func([]byte) error) ([]byte, error)
}

// LoadFile returns what decode makes of a small file; the zero value if there is none.
func LoadFile[T any](files Files, name string, decode func([]byte) (T, error)) (v T, err error) {
	buf, err := files.Load(name, func(buf []byte) error {
		_, err := decode(buf)
		return err
	})
	if err != nil || buf == nil {
		return v, err
	}
	return decode(buf)
}

// Load returns the membership of the directory, or a new one. An error is returned if the node
// is given and is not that of the directory.
func Load(files Files, node string) (*Membership, error) {
	m, err := LoadFile(files, File, Decode)
	if err != nil {
		return nil, err
	}
	if m == nil {
		if node == "" {
			node = "node-" + NewID()[:12]
		}
		return &Membership{Directory: NewID(), Node: node}, nil
	}
	if node != "" && node != m.Node {
		return nil, fmt.Errorf("%w: the data directory belongs to node %q, not %q: open it with that name, or take an empty directory", base.ErrInvalid, m.Node, node)
	}
	return m, nil
}

// NewID returns 16 random bytes in hexadecimal.
func NewID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}
