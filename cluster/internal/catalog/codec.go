package catalog

import (
	"fmt"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// recordVersion is the first byte of each record, except in the cases below.
	recordVersion = 1
	// groupRecordVersion is used for a group that has several shards, or is not serving.
	groupRecordVersion = 2
	// rejoinedRecordVersion is used for a node with WasRemoved set. It requires base.Format010.
	rejoinedRecordVersion = 2
	// kindRecordVersion is used for a node that is not Durable. It requires base.Format060.
	kindRecordVersion = 3
	// declaredRecordVersion is used for a node with declared Protections. It requires base.Format070.
	declaredRecordVersion = 4
)

func encodeSettings(s *Settings) []byte {
	buf := wire.AppendString([]byte{recordVersion}, s.ClusterID)
	buf = wire.AppendString(buf, s.Name)
	buf = wire.AppendUvarint(buf, uint64(s.Shards))
	buf = wire.AppendUvarint(buf, uint64(s.Replication))
	buf = wire.AppendUvarint(buf, uint64(s.Format))
	return wire.AppendUvarint(buf, microseconds(s.Founded))
}

func decodeSettings(buf []byte) (Settings, error) {
	return decode("settings", buf, recordVersion, (*Settings).fault, func(r *wire.Reader) Settings {
		return Settings{
			ClusterID: r.String(directoryDigits), Name: r.String(MaxNameBytes),
			Shards: int(r.Number(base.MaxShards)), Replication: int(r.Number(MaxReplication)),
			Format: uint32(r.Number(1<<31 - 1)), Founded: readTime(r),
		}
	})
}

func encodeNode(n *NodeRecord) []byte {
	buf := []byte{recordVersion}
	switch {
	case n.Protections.declared:
		buf = n.Protections.Append(wire.AppendUvarint([]byte{declaredRecordVersion, byte(n.Kind)}, microseconds(n.WasRemoved)))
	case n.Kind != Durable:
		buf = wire.AppendUvarint([]byte{kindRecordVersion, byte(n.Kind)}, microseconds(n.WasRemoved))
	case !n.WasRemoved.IsZero():
		buf = wire.AppendUvarint([]byte{rejoinedRecordVersion}, microseconds(n.WasRemoved))
	}
	buf = wire.AppendString(buf, n.ID)
	buf = wire.AppendString(buf, n.Directory)
	buf = wire.AppendString(buf, n.Addr)
	buf = wire.AppendString(buf, n.Zone)
	buf = append(buf, byte(n.State))
	buf = wire.AppendUvarint(buf, microseconds(n.Joined))
	buf = wire.AppendUvarint(buf, microseconds(n.Changed))
	return wire.AppendList(buf, n.Past, wire.AppendString)
}

func decodeNode(buf []byte) (NodeRecord, error) {
	return decode("node record", buf, declaredRecordVersion, (*NodeRecord).fault, func(r *wire.Reader) NodeRecord {
		var wasRemoved time.Time
		var kind NodeKind
		var protections Protections
		switch buf[0] {
		case declaredRecordVersion:
			kind, wasRemoved, protections = NodeKind(r.Byte()), readTime(r), ReadProtections(r)
		case kindRecordVersion:
			if kind, wasRemoved = NodeKind(r.Byte()), readTime(r); kind == Durable {
				r.Fail("a durable node in format %d", kindRecordVersion)
			}
		case rejoinedRecordVersion:
			if wasRemoved = readTime(r); wasRemoved.IsZero() {
				r.Fail("a node that was never removed in format %d", rejoinedRecordVersion) // each record has exactly one valid encoding
			}
		}
		return NodeRecord{
			Kind: kind, WasRemoved: wasRemoved, Protections: protections, ID: r.String(MaxIDBytes), Directory: r.String(directoryDigits),
			Addr: r.String(MaxAddrBytes), Zone: r.String(MaxZoneBytes), State: NodeState(r.Byte()),
			Joined: readTime(r), Changed: readTime(r), Past: wire.ReadList(r, MaxPast, 1+directoryDigits, readDirectory),
		}
	})
}

func readDirectory(r *wire.Reader) string { return r.String(directoryDigits) }

func encodeGroup(s *GroupRecord) []byte {
	buf := []byte{recordVersion}
	if _, single := s.Group.Single(); !single || s.State != GroupServing {
		buf = wire.AppendUvarint([]byte{groupRecordVersion, byte(s.State)}, microseconds(s.Ended))
		buf = wire.AppendList(buf, s.Shards, appendID)
	}
	buf = wire.AppendUvarint(appendID(buf, s.Group), s.Next)
	return wire.AppendList(wire.AppendList(buf, s.Founders, appendReplica), s.Replicas, appendReplica)
}

func decodeGroup(buf []byte) (GroupRecord, error) {
	return decode("group record", buf, groupRecordVersion, (*GroupRecord).fault, func(r *wire.Reader) (s GroupRecord) {
		if buf[0] == groupRecordVersion {
			s.State, s.Ended, s.Shards = GroupState(r.Byte()), readTime(r), wire.ReadList(r, base.MaxShards, 1, readShardID)
		}
		s.Group, s.Next = readGroupID(r), r.Uvarint()
		if _, single := s.Group.Single(); single && s.State == GroupServing && buf[0] == groupRecordVersion {
			r.Fail("a group of one shard in format %d", groupRecordVersion) // each record has exactly one valid encoding
		}
		s.Founders = wire.ReadList(r, MaxReplicas, 3+directoryDigits, readReplica)
		s.Replicas = wire.ReadList(r, MaxReplicas, 3+directoryDigits, readReplica)
		return s
	})
}

func appendReplica(buf []byte, r Replica) []byte {
	return wire.AppendString(wire.AppendString(wire.AppendUvarint(buf, r.ID), r.Node), r.Directory)
}

func readReplica(r *wire.Reader) Replica {
	return Replica{ID: r.Uvarint(), Node: r.String(MaxIDBytes), Directory: readDirectory(r)}
}

func appendID[T base.ShardID | base.GroupID](buf []byte, id T) []byte {
	return wire.AppendUvarint(buf, uint64(id))
}

func readShardID(r *wire.Reader) base.ShardID { return base.ShardID(r.Number(base.MaxShards - 1)) }
func readGroupID(r *wire.Reader) base.GroupID { return base.GroupID(r.Number(uint64(base.LastGroup))) }

func readVersion(r *wire.Reader) base.Version {
	return base.Version(r.Number(uint64(base.PendingVersion)))
}

// readTime reads microseconds since the Unix epoch; 0 is the zero Time.
func readTime(r *wire.Reader) time.Time { return readVersion(r).Time() }

// decode decodes a record whose version is at most known. read must consume the whole value. fault validates the result, and
// returns a description of what is wrong, or "". what names the record in errors.
func decode[T any](what string, buf []byte, known byte, fault func(*T) string, read func(*wire.Reader) T) (v T, err error) {
	r, err := open(what, buf, known)
	if err != nil {
		return v, err
	}
	v = read(r)
	if err := r.Close(); err != nil {
		return v, corrupt("%s: %w", what, err)
	}
	if f := fault(&v); f != "" {
		return v, corrupt("%s: %s", what, f)
	}
	return v, nil
}

// open checks that a record's version byte is at most known, and returns a reader that is positioned after it.
func open(what string, buf []byte, known byte) (*wire.Reader, error) {
	r := wire.NewReader(buf)
	switch v := r.Byte(); {
	case r.Err() != nil || v == 0:
		return nil, corrupt("%s has no version", what)
	case v > known:
		return nil, invalid("a newer version wrote the %s (format %d, this version supports up to %d); upgrade this node", what, v, known)
	}
	return r, nil
}

func conflict(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{base.ErrConflict}, args...)...)
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: catalog: %w", base.ErrCorrupt, fmt.Errorf(format, args...))
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: "+format, append([]any{base.ErrInvalid}, args...)...)
}
