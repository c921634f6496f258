package cluster

import (
	"encoding/binary"
	"fmt"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

// joinRequest is the request of a node to become a member.
type joinRequest struct {
	Cluster string // the cluster ID
	Node    founder
	Kind    catalog.NodeKind // sent only with methodEnter060 or a later one
	// Protections are sent only with methodEnter070 or a later one.
	Protections catalog.Protections
}

// Append appends the encoded request: the cluster ID, and the node's ID, directory ID, address and zone. The kind follows,
// unless it is catalog.Durable and no protections are declared. Declared protections come last.
func (q *joinRequest) Append(buf []byte) []byte {
	for _, s := range []string{q.Cluster, q.Node.ID, q.Node.Directory, q.Node.Addr, q.Node.Zone} {
		buf = wire.AppendString(buf, s)
	}
	if q.Protections.Declared() {
		return q.Protections.Append(append(buf, byte(q.Kind)))
	}
	if q.Kind != catalog.Durable {
		buf = append(buf, byte(q.Kind))
	}
	return buf
}

// decodeJoin is the inverse of Append.
func decodeJoin(buf []byte) (q joinRequest, err error) {
	r := wire.NewReader(buf)
	for _, s := range []*string{&q.Cluster, &q.Node.ID, &q.Node.Directory, &q.Node.Addr, &q.Node.Zone} {
		*s = r.String(maxNameBytes)
	}
	if r.Len() > 0 {
		q.Kind = catalog.NodeKind(r.Byte())
		if r.Len() > 0 {
			q.Protections = catalog.ReadProtections(r)
		}
		needless := q.Kind == catalog.Durable && !q.Protections.Declared() // each request has exactly one valid encoding
		if needless || q.Kind > catalog.NoReplicas {
			r.Fail("node kind %d", q.Kind)
		}
	}
	if err := r.Close(); err != nil {
		return q, fmt.Errorf("%w: request to join: %w", base.ErrInvalid, err)
	}
	return q, nil
}

// directoryBytes is the length of a directory ID.
const directoryBytes = 32

// encodeIdentity returns the response to methodIdentify: the directory ID, followed by the boot number in 8 bytes.
func encodeIdentity(directory string, boot uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte(directory), boot)
}

// decodeIdentity is the inverse of encodeIdentity.
func decodeIdentity(answer []byte) (directory string, boot uint64, err error) {
	if len(answer) < directoryBytes+8 {
		return "", 0, fmt.Errorf("%w: the identity response of a node is too short", base.ErrUnavailable)
	}
	return string(answer[:directoryBytes]), binary.BigEndian.Uint64(answer[directoryBytes:]), nil
}

// nodeUsage is the disk usage and the version of a node.
type nodeUsage struct {
	Bytes   int64
	Version string
}

// Append appends the encoded response to methodDisk.
func (u nodeUsage) Append(buf []byte) []byte {
	return wire.AppendString(wire.AppendUint64(buf, uint64(u.Bytes)), u.Version[:min(len(u.Version), maxNameBytes)])
}

// decodeUsage is the inverse of Append.
func decodeUsage(answer []byte) (u nodeUsage, err error) {
	r := wire.NewReader(answer)
	u.Bytes, u.Version = int64(r.Uint64()), r.String(maxNameBytes)
	return u, r.Close()
}
