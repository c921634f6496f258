package gossip

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"errors"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"github.com/distributedcache/cache/internal/mux"
)

// Member is a node that is alive or suspect.
type Member struct {
	ID      string
	Addr    string // the advertised address
	Suspect bool   // it did not answer a probe, and has not refuted the suspicion yet
	Meta    Meta

	boot uint64
}

// nodeState holds the fields that this package needs of a node in memberlist's push/pull state.
type nodeState struct {
	Name  string
	Meta  []byte
	State memberlist.NodeStateType
}

const (
	// recorderName is the node name under which memberlist dials a recorder; see readState. No real member can have it.
	recorderName = "\x00recorder"
	// recorderTarget is the argument of memberlist.Join that leads to the recorder.
	recorderTarget = recorderName + "/[::1]:1"
)

// recorder is a connection that keeps what is written to it and answers nothing.
type recorder struct {
	net.Conn // one end of a pipe
	written  bytes.Buffer
}

// Write implements net.Conn.
func (r *recorder) Write(p []byte) (int, error) { return r.written.Write(p) }

// readState returns all nodes that memberlist knows. memberlist's API does not reveal which nodes are suspect, but the state that
// it exchanges with peers does. So readState makes memberlist join a fake peer, the recorder, and decodes what it sends.
func (g *Gossip) readState() ([]nodeState, error) {
	end, other := net.Pipe()
	other.Close() // so that a read fails at once
	r := &recorder{Conn: end}
	g.recording.Lock()
	g.transport.recorder = r
	_, _ = g.list.Join([]string{recorderTarget}) // always fails, because the recorder never responds
	g.recording.Unlock()
	state, _, err := memberlist.RemoveLabelHeaderFromPacket(r.written.Bytes())
	if err != nil || len(state) == 0 {
		return nil, errors.Join(err, errors.New("gossip: memberlist has not sent its state"))
	}
	decoder := codec.NewDecoderBytes(state[1:], &codec.MsgpackHandle{}) // skips the message type byte
	var header struct{ Nodes int }
	if err := decoder.Decode(&header); err != nil {
		return nil, err
	}
	nodes := make([]nodeState, header.Nodes)
	for i := range nodes {
		if err := decoder.Decode(&nodes[i]); err != nil {
			return nil, err
		}
	}
	return nodes, nil
}

// membersOf returns the live and suspect nodes, ordered by ID. If several starts of one node are listed, it prefers those that
// are not suspect, and then the latest.
func membersOf(nodes []nodeState) []Member {
	byID := map[string]Member{}
	for _, n := range nodes {
		who, ok := parseName(n.Name)
		a, err := decodeAnnouncement(n.Meta)
		if !ok || err != nil || n.State != memberlist.StateAlive && n.State != memberlist.StateSuspect {
			continue
		}
		m := Member{ID: who.id, Addr: who.addr, Suspect: n.State == memberlist.StateSuspect, Meta: a.Meta, boot: who.boot}
		if have, found := byID[m.ID]; !found || m.replaces(have) {
			byID[m.ID] = m
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b Member) int { return strings.Compare(a.ID, b.ID) })
}

// replaces reports whether m is preferred to other, another start of the same node. Two starts with the same boot number run on
// copies of one data directory, and are ordered arbitrarily by address.
func (m Member) replaces(other Member) bool {
	if m.Suspect != other.Suspect {
		return other.Suspect
	}
	return cmp.Or(cmp.Compare(m.boot, other.boot), strings.Compare(m.Addr, other.Addr)) > 0
}

// name is the name of a node in memberlist.
type name struct {
	id   string
	boot uint64
	addr string
}

// String returns the name as memberlist knows it.
func (n name) String() string { return n.id + "-" + strconv.FormatUint(n.boot, 10) + "@" + n.addr }

// parseName reads what String wrote.
func parseName(s string) (name, bool) {
	at := strings.LastIndexByte(s, '@')
	dash := strings.LastIndexByte(s[:max(at, 0)], '-')
	if dash < 1 {
		return name{}, false
	}
	boot, err := strconv.ParseUint(s[dash+1:at], 10, 64)
	return name{id: s[:dash], boot: boot, addr: s[at+1:]}, err == nil && validAddress(s[at+1:])
}

// maxAddressBytes fits a DNS name (253 bytes) and a port.
const maxAddressBytes = 260

// validAddress reports whether an address can be part of a name. Whether it can be reached
// is up to the Network.
func validAddress(addr string) bool {
	return addr != "" && len(addr) <= maxAddressBytes && !strings.ContainsAny(addr, "/@ ")
}

// placeholderPort is the port of every placeholder.
const placeholderPort = 1

// placeholder returns the fake IP address that represents an advertised address in memberlist. It is an IPv6 unique local
// address, so that it does not collide with a real one.
func placeholder(addr string) net.IP {
	sum := sha256.Sum256([]byte(addr))
	return append(net.IP{0xfd}, sum[:net.IPv6len-1]...)
}

// joinTarget returns the argument of memberlist.Join for connecting to addr. The node name in it contains only the address.
func joinTarget(addr string) string {
	return "@" + addr + "/" + net.JoinHostPort(placeholder(addr).String(), strconv.Itoa(placeholderPort))
}

// destination returns the address to dial for a memberlist address, which normally comes from the node name. If there is no
// name, memberlist is replying to a packet, and a.Addr is the address that the packet's sender advertised.
func destination(a memberlist.Address) string {
	if who, ok := parseName(a.Name); ok {
		return mux.Target(who.id, who.addr)
	}
	if a.Name != "" { // see joinTarget
		return a.Name[strings.LastIndexByte(a.Name, '@')+1:]
	}
	return a.Addr
}
