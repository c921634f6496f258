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
	Addr    string // as it advertises it
	Suspect bool   // it did not answer a probe, and has not refuted the suspicion yet
	Meta    Meta

	boot uint64
}

// nodeState is a node in the push/pull state of memberlist, as far as it is used here.
type nodeState struct {
	Name  string
	Meta  []byte
	State memberlist.NodeStateType
}

const (
	// recorderName is the name of the recorder as a node. No member can have it.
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

// readState returns the nodes as memberlist has them. Its API does not return suspect nodes, but the
// state that it exchanges with peers has them: so it is made to send that to a recorder.
func (g *Gossip) readState() ([]nodeState, error) {
	end, other := net.Pipe()
	other.Close() // so that a read fails at once
	r := &recorder{Conn: end}
	g.recording.Lock()
	g.transport.recorder = r
	_, _ = g.list.Join([]string{recorderTarget}) // always fails, without an answer
	g.recording.Unlock()
	state, _, err := memberlist.RemoveLabelHeaderFromPacket(r.written.Bytes())
	if err != nil || len(state) == 0 {
		return nil, errors.Join(err, errors.New("gossip: memberlist has not sent its state"))
	}
	decoder := codec.NewDecoderBytes(state[1:], &codec.MsgpackHandle{}) // behind the type of the message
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

// membersOf returns the members among the nodes, ordered by id. Of several starts of a node
// one that is not suspect counts, and among those the latest.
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

// replaces reports whether a start of a node counts rather than another one. Two with the
// same boot number run on copies of a data directory; any order does for them.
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

// placeholder returns the IP address that stands for an advertised one. It is
// of the unique local addresses, so that none that is in use is ever meant.
func placeholder(addr string) net.IP {
	sum := sha256.Sum256([]byte(addr))
	return append(net.IP{0xfd}, sum[:net.IPv6len-1]...)
}

// joinTarget returns the address for memberlist.Join that leads to addr, with
// a name that has nothing but the address.
func joinTarget(addr string) string {
	return "@" + addr + "/" + net.JoinHostPort(placeholder(addr).String(), strconv.Itoa(placeholderPort))
}

// destination returns where to send what memberlist sends to a: the node and address in
// the name. Without a name a is what a packet said about its sender.
func destination(a memberlist.Address) string {
	if who, ok := parseName(a.Name); ok {
		return mux.Target(who.id, who.addr)
	}
	if a.Name != "" { // see joinTarget
		return a.Name[strings.LastIndexByte(a.Name, '@')+1:]
	}
	return a.Addr
}
