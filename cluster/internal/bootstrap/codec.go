package bootstrap

import (
	"cmp"
	"fmt"

	"github.com/cespare/xxhash/v2"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	messageVersion = 1
	durableVersion = 1
	sumBytes       = 8
	maxBytes       = 1 << 20 // of a message or the state file; valid ones are always smaller
)

// durable is the state that a node saves on disk: the promises that it has made to other nodes.
type durable struct {
	minBallot uint64    // no proposal with a lower ballot will be accepted
	accepted  *proposal // the proposal that the node has accepted, or nil
	decided   bool      // every acceptor has accepted that proposal
}

// encodeDurable returns the contents of a node's state file: a version byte, the node's key, its promises, and the xxhash64 of
// all preceding bytes.
func encodeDurable(self nodeKey, d durable) []byte {
	buf := appendDurable(appendKey([]byte{durableVersion}, self), d)
	return wire.AppendUint64(buf, xxhash.Sum64(buf))
}

// CheckSaved checks data that was passed to Config.Save. The error wraps base.ErrCorrupt if it is corrupt. Empty data is valid.
func CheckSaved(buf []byte) error {
	if len(buf) == 0 {
		return nil
	}
	_, _, err := decodeDurable(buf)
	return err
}

// decodeDurable is the inverse of encodeDurable.
func decodeDurable(buf []byte) (self nodeKey, d durable, err error) {
	if len(buf) <= sumBytes || len(buf) > maxBytes {
		return self, d, corrupt("a file of %d bytes", len(buf))
	}
	body := buf[:len(buf)-sumBytes]
	if wire.NewReader(buf[len(body):]).Uint64() != xxhash.Sum64(body) {
		return self, d, corrupt("the checksum of the file does not match")
	}
	if body[0] != durableVersion {
		return self, d, invalid("a newer version wrote this node's bootstrap state (format %d, this version supports %d); upgrade this node", body[0], durableVersion)
	}
	r := wire.NewReader(body[1:])
	self, d = readKey(r), readDurable(r)
	if err := r.Close(); err != nil {
		return self, d, corrupt("%w", err)
	}
	return self, d, nil
}

func appendDurable(buf []byte, d durable) []byte {
	buf = wire.AppendUvarint(buf, d.minBallot)
	if d.accepted == nil {
		return append(buf, 0)
	}
	if d.decided {
		buf = append(buf, 2)
	} else {
		buf = append(buf, 1)
	}
	return appendProposal(buf, d.accepted)
}

func readDurable(r *wire.Reader) durable {
	d := durable{minBallot: r.Number(maxBallot + 1)}
	switch kind := r.Byte(); kind {
	case 0:
		return d
	case 1, 2:
		d.accepted, d.decided = readProposal(r), kind == 2
	default:
		r.Fail("unknown promise kind %d", kind)
	}
	if d.accepted != nil && d.minBallot <= d.accepted.ballot {
		r.Fail("the lowest ballot is not above that of the accepted proposal")
	}
	return d
}

func appendProposal(buf []byte, p *proposal) []byte {
	buf = wire.AppendUvarint(buf, p.ballot)
	buf = appendSettings(buf, &p.settings)
	return wire.AppendList(wire.AppendList(buf, p.founders, appendPeer), p.witnesses, appendPeer)
}

func readProposal(r *wire.Reader) *proposal {
	p := &proposal{ballot: r.Number(maxBallot), settings: readSettings(r), founders: wire.ReadList(r, MaxExpect, 4, readPeer), witnesses: wire.ReadList(r, MaxAcceptors, 4, readPeer)}
	if f := p.fault(); f != "" {
		r.Fail("%s", f)
		return nil
	}
	return p.withID()
}

func appendSettings(buf []byte, t *Settings) []byte {
	buf = wire.AppendString(buf, t.Name)
	for _, v := range []int{t.Expect, t.Shards, t.Replication} {
		buf = wire.AppendUvarint(buf, uint64(v))
	}
	return buf
}

func readSettings(r *wire.Reader) Settings {
	return Settings{Name: r.String(maxNameBytes), Expect: int(r.Number(MaxExpect)), Shards: int(r.Number(base.MaxShards)), Replication: int(r.Number(MaxExpect))}
}

func appendPeer(buf []byte, p Peer) []byte {
	for _, s := range []string{p.Node, p.Directory, p.Addr, p.Zone} {
		buf = wire.AppendString(buf, s)
	}
	return buf
}

func readPeer(r *wire.Reader) Peer {
	return Peer{Node: r.String(maxIDBytes), Directory: r.String(idDigits), Addr: r.String(maxAddrBytes), Zone: r.String(maxZoneBytes)}
}

func readAddr(r *wire.Reader) string { return r.String(maxAddrBytes) }

func appendKey(buf []byte, k nodeKey) []byte {
	return wire.AppendString(wire.AppendString(buf, k.node), k.directory)
}

func readKey(r *wire.Reader) nodeKey { return nodeKey{r.String(maxIDBytes), r.String(idDigits)} }

// status says whether the sender of a message belongs to a cluster.
type status byte

const (
	statusFresh   status = 1 // belongs to no cluster
	statusJoining status = 2 // knows of a cluster and is about to join it
	statusMember  status = 3 // belongs to a cluster
	statusOutside status = 4 // belongs to no cluster, and takes no part in a bootstrap; only in responses
)

// message is both the request and the response of a call. It carries the sender's identity, promises and known peers.
type message struct {
	to         string // the address that was called; "" in an answer
	self       Peer
	settings   Settings
	oldest     uint32 // oldest and newest are the range of protocol versions that the sender supports
	newest     uint32
	status     status
	durable    durable
	cluster    *Membership // the sender's cluster; nil unless status is statusMember
	resolved   []nodeKey   // the nodes that the sender's peer list leads to
	unresolved []string    // the addresses in that list that have not led to a node yet
	known      []string    // the addresses of nodes that have answered the sender
}

func encodeMessage(m *message) []byte {
	buf := wire.AppendString([]byte{messageVersion}, m.to)
	buf = appendPeer(buf, m.self)
	buf = appendSettings(buf, &m.settings)
	buf = wire.AppendUint32(wire.AppendUint32(buf, m.oldest), m.newest)
	buf = appendDurable(append(buf, byte(m.status)), m.durable)
	if m.status == statusMember {
		buf = wire.AppendString(buf, m.cluster.Cluster)
		buf = wire.AppendString(buf, m.cluster.Name)
		buf = wire.AppendUvarint(buf, uint64(m.cluster.Shards))
		buf = wire.AppendList(buf, m.cluster.Addresses, wire.AppendString)
	}
	buf = wire.AppendList(buf, m.resolved, appendKey)
	return wire.AppendList(wire.AppendList(buf, m.unresolved, wire.AppendString), m.known, wire.AppendString)
}

// decodeMessage is the inverse of encodeMessage. The error wraps base.ErrInvalid
// if the sender speaks another version.
func decodeMessage(buf []byte) (*message, error) {
	if len(buf) == 0 || len(buf) > maxBytes {
		return nil, corrupt("a message of %d bytes", len(buf))
	}
	if buf[0] != messageVersion {
		return nil, invalid("the peer uses bootstrap protocol version %d, this node %d; run the same version on all nodes", buf[0], messageVersion)
	}
	r := wire.NewReader(buf[1:])
	m := &message{to: r.String(maxAddrBytes), self: readPeer(r), settings: readSettings(r), oldest: r.Uint32(), newest: r.Uint32(), status: status(r.Byte())}
	m.durable = readDurable(r)
	switch m.status {
	case statusFresh, statusJoining, statusOutside:
	case statusMember:
		m.cluster = &Membership{Cluster: r.String(idDigits), Name: r.String(maxNameBytes), Shards: int(r.Number(base.MaxShards)), Addresses: wire.ReadList(r, maxKnown, 1, readAddr)}
		if f := m.cluster.fault(); f != "" {
			r.Fail("%s", f)
		}
	default:
		r.Fail("status %d", m.status)
	}
	m.resolved = wire.ReadList(r, MaxPeers, 2, readKey)
	m.unresolved, m.known = wire.ReadList(r, MaxPeers, 1, readAddr), wire.ReadList(r, maxKnown, 1, readAddr)
	if f := cmp.Or(m.self.fault(), m.settings.fault()); f != "" {
		r.Fail("%s", f)
	}
	if err := r.Close(); err != nil {
		return nil, corrupt("message: %w", err)
	}
	return m, nil
}

func corrupt(format string, args ...any) error {
	return fmt.Errorf("%w: bootstrap: %w", base.ErrCorrupt, fmt.Errorf(format, args...))
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: bootstrap: "+format, append([]any{base.ErrInvalid}, args...)...)
}
