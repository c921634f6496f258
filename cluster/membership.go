package cluster

import (
	cryptorand "crypto/rand"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// membershipFile is the name of the file that stores a membership.
const membershipFile = "MEMBERSHIP"

// membershipVersion is the format version of membershipFile.
const membershipVersion = 1

// membership records which cluster a data directory belongs to. It is saved before the node acts on it.
type membership struct {
	Version   int    `json:"version"`
	Directory string `json:"directory"` // random id of the data directory
	Node      string `json:"node"`
	Boot      uint64 `json:"boot"` // the boot number, which increases at each start and periodically
	// Boots are the boot numbers that the catalog may have: see catalog.Boots.
	Boots []uint64 `json:"boots,omitempty"`
	// LogMark is the newest mark that was durably written to the Raft log. A mark is an increasing number, based on the clock in Unix
	// microseconds, that the node stores both in the log and here. A log with a lower mark is outdated or was lost.
	LogMark uint64 `json:"log_mark,omitempty"`
	// Cluster is the cluster ID. It is empty until the node has bootstrapped or joined a cluster.
	Cluster string `json:"cluster,omitempty"`
	Shards  int    `json:"shards,omitempty"`
	// Founders are the nodes that bootstrapped the cluster. It is empty unless this node is one of them.
	Founders []founder `json:"founders,omitempty"`
	// Founded is the time of the bootstrap by this node's clock, in Unix microseconds.
	Founded int64 `json:"founded_us,omitempty"`
	// ListedBy is the ID of another cluster that lists this node as a member, and has permanently stopped it. See handleListed.
	ListedBy string `json:"listed_by,omitempty"`
	// Leaving records the progress of a transient node's Leave.
	Leaving leaveStage `json:"leaving,omitempty"`
}

// leaveStage records which change a transient node's Leave has made to the node's own catalog record. After a restart, it
// distinguishes that change from a drain or removal by an operator.
type leaveStage string

const (
	notLeaving    leaveStage = ""
	leaveDraining leaveStage = "draining"
	leaveRemoving leaveStage = "removing"
)

// founder describes a node that bootstraps a cluster. Join requests use the same fields.
type founder struct {
	ID        string `json:"id"`
	Directory string `json:"directory"`
	Addr      string `json:"addr"`
	Zone      string `json:"zone,omitempty"`
}

// Encode returns JSON with a checksum.
func (m *membership) Encode() []byte {
	m.Version = membershipVersion
	body, err := json.Marshal(m)
	if err != nil {
		panic(err) // cannot happen for a struct of strings and numbers
	}
	return wire.AppendChecksum(body)
}

// decodeMembership is the inverse of Encode.
func decodeMembership(buf []byte) (*membership, error) {
	corrupt := func(why string) (*membership, error) {
		return nil, fmt.Errorf("%w: %s: %s", base.ErrCorrupt, membershipFile, why)
	}
	body, ok := wire.VerifyChecksum(buf)
	if !ok {
		return corrupt("checksum does not match")
	}
	var m membership
	if err := json.Unmarshal(body, &m); err != nil {
		return corrupt("not JSON")
	}
	if m.Version > membershipVersion {
		return nil, fmt.Errorf("%w: %s has version %d; this version supports up to %d", base.ErrInvalid, membershipFile, m.Version, membershipVersion)
	}
	if m.Version < 1 || len(m.Directory) != 32 || m.Node == "" || (m.Cluster != "" && (m.Shards < 1 || m.Shards > base.MaxShards)) {
		return corrupt("invalid values")
	}
	return &m, nil
}

// loadFile loads and decodes a metadata file. It returns the zero value if the file does not exist.
func loadFile[T any](files Files, name string, decode func([]byte) (T, error)) (v T, err error) {
	buf, err := files.Load(name, func(buf []byte) error {
		_, err := decode(buf)
		return err
	})
	if err != nil || buf == nil {
		return v, err
	}
	return decode(buf)
}

// readMembership returns the directory's saved membership, or a new one if none is saved. It fails if node is not empty and
// differs from the saved node ID.
func readMembership(files Files, node string) (*membership, error) {
	m, err := loadFile(files, membershipFile, decodeMembership)
	if err != nil {
		return nil, err
	}
	if m == nil {
		if node == "" {
			node = "node-" + newID()[:12]
		}
		return &membership{Directory: newID(), Node: node}, nil
	}
	if node != "" && node != m.Node {
		return nil, fmt.Errorf("%w: the data directory belongs to node %q, not %q: open it with that id, or use an empty directory", base.ErrInvalid, m.Node, node)
	}
	return m, nil
}

// newID returns 16 random bytes in hexadecimal.
func newID() string {
	var b [16]byte
	_, _ = cryptorand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// maxBoots bounds membership.Boots, which grows while consecutive boot numbers fail to reach the catalog.
const maxBoots = 64

// bootSpread is the greatest step between boot numbers. The step is random, so that two copies of a
// directory that start at the same moment get different ones.
const bootSpread = 1 << 20

// KnownBoots returns the boot numbers that the catalog may have.
func (m *membership) KnownBoots() []uint64 {
	if len(m.Boots) == 0 && m.Boot != 0 { // older files have only Boot
		return []uint64{m.Boot}
	}
	return m.Boots
}

// NextBoot gives the directory a new boot number, which has to be saved before it is
// registered.
func (m *membership) NextBoot(now time.Time) {
	m.Boots = m.KnownBoots()
	m.Boot = max(m.Boot, uint64(max(now.UnixMicro(), 0))) + 1 + rand.Uint64N(bootSpread)
	m.Boots = append(slices.Clone(m.Boots), m.Boot)
	if len(m.Boots) > maxBoots {
		// Drop a number from the middle. The first number is in the catalog. One of the next few may have replaced it there
		// without this node having received the confirmation.
		m.Boots = slices.Delete(m.Boots, maxBoots/2, maxBoots/2+1)
	}
}

// Confirm records that the catalog has the given boot number, and drops all earlier numbers.
func (m *membership) Confirm(boot uint64) {
	m.Boots = slices.DeleteFunc(slices.Clone(m.Boots), func(b uint64) bool { return b < boot })
}

// FounderRecords returns the founders as the catalog will have them.
func (m *membership) FounderRecords() []catalog.NodeRecord {
	founded := time.UnixMicro(m.Founded).UTC()
	nodes := make([]catalog.NodeRecord, 0, len(m.Founders))
	for _, f := range m.Founders {
		nodes = append(nodes, catalog.NodeRecord{
			ID: f.ID, Directory: f.Directory, Addr: f.Addr, Zone: f.Zone, State: catalog.Active, Joined: founded, Changed: founded,
		})
	}
	return nodes
}

// FounderRecord returns a founder as the catalog will have it.
func (m *membership) FounderRecord(node string) (catalog.NodeRecord, bool) {
	for _, n := range m.FounderRecords() {
		if n.ID == node {
			return n, true
		}
	}
	return catalog.NodeRecord{}, false
}
