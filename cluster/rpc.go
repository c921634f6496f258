package cluster

import (
	"context"
	"fmt"
	"slices"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/internal/mux"
)

// The RPC methods between nodes. Each comment describes the request, and then the response. The numbers are part of the
// protocol; 15, 19 and 22 to 24 are retired.
const (
	methodShard     uint8 = 1 // a request from one replication.Host to another
	methodBootstrap uint8 = 2 // a message from one bootstrap.Bootstrapper to another
	methodJoin      uint8 = 3 // the join request of releases before the previous one; always refused
	methodCatalog   uint8 = 4 // an epoch; the answer is a newer catalog.State, or nothing
	methodIdentify  uint8 = 5 // nothing or a probeRequest; for the answer see encodeIdentity
	methodWake      uint8 = 6 // no payload; wakes refreshLoop and the reconciler; the response is the reason from RegroupWaits
	methodPush      uint8 = 7 // a newer catalog.State; the response confirms that the node uses its roles and tokens
	methodDisk      uint8 = 8 // see nodeUsage
	methodAuditHead uint8 = 9 // the sender's ID, and the sequence number and hash of its newest audit record

	methodReport uint8 = 10 // a question for Config.Report, which answers it
	methodLead   uint8 = 11 // see handleLead
	methodEmpty  uint8 = 12 // see handleEmpty
	methodRelay  uint8 = 13 // a peer.Relayed; the response is that of its destination
	methodFormat uint8 = 14 // see handleFormat
	methodAhead  uint8 = 16 // see tellAhead

	methodSlowness uint8 = 17 // no payload; see slowness.Monitor.Answer
	methodPresence uint8 = 18 // nothing or a probeRequest; the response is a probeResponse

	methodEviction        uint8 = 20 // from eviction.Evictor to Evictor; sent only under base.Format020
	methodEvictionOptions uint8 = 21 // no payload; the response is catalog.EncodeEviction of Config.Eviction

	methodListed uint8 = 25 // a joinRequest, sent to a node of another cluster; see handleListed

	methodTransfers uint8 = 26 // no payload; the response is a transferReport

	methodEnter060 uint8 = 27 // a joinRequest of a node that knows base.Format060; the response is a catalog.State

	methodGossip uint8 = 28 // a probeRequest of a node without replicas; the response is gossip.Gossip.Describe

	methodEnter070 uint8 = 29 // like methodEnter060, from a node that knows base.Format070

	methodListedLocally uint8 = 30 // like methodListed, but not confirmed by a quorum; see noteListing

	streamShard uint8 = 1 // a request from one replication.Host to another, with a streamed response
	streamRelay uint8 = 2 // a relayed streamShard request; the response is that of its destination
	streamEcho  uint8 = 3 // any payload, which is sent back as the only piece
)

// handler serves the RPCs of other nodes.
type handler struct{ c *Cluster }

// Serve implements peer.Handler.
func (h handler) Serve(ctx context.Context, method uint8, request []byte) ([]byte, error) {
	c := h.c
	switch method {
	case methodListed, methodListedLocally:
		if c.firstStart.waiting.Load() {
			return nil, c.noteListing(request)
		}
	case methodBootstrap:
		if c.firstStart.waiting.Load() { // otherwise new nodes could bootstrap with this node as a witness
			return nil, errStarting
		}
		return c.bootstrap.Answer(request)
	case methodCatalog:
		return c.handleCatalog(request)
	case methodIdentify:
		c.noteProbe(request)
		return encodeIdentity(*c.directory.Load(), c.boot), nil
	case methodRelay:
		return c.handleRelay(ctx, request)
	case methodFormat:
		return c.handleFormat(request)
	}
	host := c.host.Load()
	if host == nil || !c.serving.Load() {
		return nil, errStarting
	}
	switch method {
	case methodShard:
		return host.HandleRequest(ctx, request)
	case methodJoin, methodEnter060, methodEnter070:
		return c.handleJoin(ctx, method, request)
	case methodWake:
		c.wakeRefresh()
		c.wakeReconciliation()
		waits, _ := c.RegroupWaits()
		return []byte(waits), nil
	case methodPush:
		return nil, c.handlePush(ctx, request)
	case methodAuditHead:
		return nil, c.handleAuditHead(request)
	case methodDisk:
		return nodeUsage{Bytes: host.DiskBytes(), Version: c.cfg.Version}.Append(nil), nil
	case methodReport:
		return c.cfg.Report(ctx, request)
	case methodLead:
		return c.handleLead(request)
	case methodEmpty:
		return c.handleEmpty()
	case methodSlowness:
		return c.slowness.Answer(), nil
	case methodPresence:
		c.noteProbe(request)
		return c.handlePresence()
	case methodEviction:
		return nil, host.Evictor.Receive(request)
	case methodEvictionOptions:
		return catalog.EncodeEviction(c.cfg.Eviction), nil
	case methodListed:
		return c.handleListed(request)
	case methodListedLocally:
		return nil, nil
	case methodTransfers:
		return c.handleTransfers(host), nil
	case methodGossip:
		return c.handleGossip(request)
	case methodAhead:
		return nil, handleAhead(host, request)
	}
	return nil, fmt.Errorf("%w: method %d is not known to this node", base.ErrInvalid, method)
}

// call sends a request to a member, which may be this node.
func (c *Cluster) call(ctx context.Context, node string, method uint8, request []byte) ([]byte, error) {
	if node == c.cfg.NodeID {
		return handler{c}.Serve(ctx, method, request)
	}
	addr, err := c.router.address(node)
	if err != nil {
		return nil, err
	}
	return c.links.Call(ctx, node, addr, method, request)
}

// Stream implements peer.Handler.
func (h handler) Stream(ctx context.Context, method uint8, request []byte, send func(piece []byte) error) error {
	host := h.c.host.Load()
	if host == nil {
		return errStarting
	}
	switch method {
	case streamShard:
		return host.HandleStream(ctx, request, send)
	case streamEcho:
		return send(request)
	case streamRelay:
		return h.c.links.PassStream(ctx, request, send)
	default:
		return fmt.Errorf("%w: stream %d is not known to this node", base.ErrInvalid, method)
	}
}

var errStarting = fmt.Errorf("%w: the node is still starting", base.ErrUnavailable)

// handleCatalog returns this node's copy of the catalog if it is newer than the requested epoch.
func (c *Cluster) handleCatalog(request []byte) ([]byte, error) {
	r := wire.NewReader(request)
	epoch := base.Version(r.Uint64())
	if err := r.Close(); err != nil {
		return nil, fmt.Errorf("%w: %w", base.ErrInvalid, err)
	}
	state := c.catalog.State()
	if !state.Founded() || state.Epoch() <= epoch {
		return nil, nil
	}
	return state.Encode(), nil
}

// handleJoin adds a node to the cluster, and returns the encoded catalog. method tells the newest format that the node supports.
func (c *Cluster) handleJoin(ctx context.Context, method uint8, request []byte) ([]byte, error) {
	format, supported := map[uint8]uint32{methodEnter060: base.Format060, methodEnter070: base.Format070}[method]
	if !supported {
		return nil, errReleaseTooOld("the joining node")
	}
	q, err := decodeJoin(request)
	if err != nil {
		return nil, err
	}
	if q.Cluster != c.membership.Cluster { // ErrUnavailable makes the node try other addresses, unlike ErrInvalid
		return nil, fmt.Errorf("%w: this is cluster %s, not %s", base.ErrUnavailable, c.membership.Cluster, q.Cluster)
	}
	state, err := c.addMember(ctx, &q, format)
	if err != nil {
		return nil, err
	}
	return state.Encode(), nil
}

// addMember adds a node to the catalog, or updates its record. format is the newest format that the node supports.
func (c *Cluster) addMember(ctx context.Context, q *joinRequest, format uint32) (*catalog.State, error) {
	n := q.Node
	return c.editor.Edit(ctx, func(s *catalog.State) ([]base.Write, error) {
		if s.Founded() && !c.isOurs(s) {
			return nil, fmt.Errorf("%w: cluster %s has replaced %s", base.ErrInvalid, s.Settings().ClusterID, c.membership.Cluster)
		}
		old, found := s.Node(n.ID)
		if self := n.ID == c.cfg.NodeID; self && s.Founded() {
			if err := c.checkMayRegister(s); err != nil {
				return nil, err
			}
		}
		if q.Kind == catalog.NoReplicas {
			if err := c.checkMayJoinWithoutReplicas(ctx, s); err != nil {
				return nil, err
			}
		}
		replaces := found && old.Directory != n.Directory
		alive := false
		if replaces {
			err := c.checkMayReturn(n.ID, old.LastRemoval())
			if err != nil {
				return nil, err
			}
			if alive, err = c.isRunning(ctx, old); err != nil {
				return nil, err
			}
		}
		if replaces && !alive && old.Member() && !slices.Contains(old.Past, n.Directory) {
			if err := c.checkReplaceable(ctx, s, n.ID); err != nil {
				return nil, err
			}
		}
		if s.DecidedFormat() > format {
			return nil, fmt.Errorf("%w: the cluster uses format %d, which the version on node %s does not support; upgrade that node",
				base.ErrInvalid, s.DecidedFormat(), n.ID)
		}
		if listed := old.Participates() && !replaces; !listed {
			if err := c.checkExpectedRequirements(s, q); err != nil {
				return nil, err
			}
		}
		return s.Join(catalog.Joining{
			ID: n.ID, Directory: n.Directory, Addr: n.Addr, Zone: n.Zone, Kind: q.Kind, Protections: q.Protections, PreviousAlive: alive,
		}, c.cfg.Clock())
	})
}

// checkMayRegister returns an error if this node must not write its record into a catalog.
func (c *Cluster) checkMayRegister(s *catalog.State) error {
	_, found := s.Node(c.cfg.NodeID)
	cached := c.catalog.State()
	_, stillCached := cached.Node(c.cfg.NodeID)
	refusedByCache := stillCached || !cached.Founded()
	switch {
	case !found && refusedByCache: // a wrongly missing record; see catalog.Cache.WronglyOmitsSelf
		return fmt.Errorf("%w: the responding node's catalog does not list this member; that node is running on an outdated copy of its directory", base.ErrUnavailable)
	case c.removingSelf.Load() > 0 && !c.isListed(s):
		return fmt.Errorf("%w: this node is leaving", base.ErrUnavailable)
	}
	return nil
}

// isRunning reports whether a process with n's directory answers at n's address. It fails if the node is silent while gossip
// still lists it, because the link may be broken, and replacing a directory cannot be undone.
func (c *Cluster) isRunning(ctx context.Context, n catalog.NodeRecord) (bool, error) {
	if n.ID == c.cfg.NodeID && n.Directory == c.membership.Directory {
		return true, nil
	}
	directory, _, err := c.identify(ctx, n)
	// A node without replicas has nothing to lose, and the restart of its container must not wait for gossip.
	if view := c.lastGossip.Load(); err != nil && n.Member() && n.ID != c.cfg.NodeID && (view.Alive[n.ID] || view.Suspect[n.ID]) {
		return false, fmt.Errorf("%w: node %q is not responding at %s but is not yet known to be down; if it is running, give this node another id",
			base.ErrUnavailable, n.ID, n.Addr)
	}
	return err == nil && directory == n.Directory, nil
}

// identify returns the directory ID and boot number of the process that runs as node n at n's address.
func (c *Cluster) identify(ctx context.Context, n catalog.NodeRecord) (directory string, boot uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	answer, err := c.pool.Probe(ctx, mux.Target(n.ID, n.Addr), methodIdentify, []byte{1}) // older releases answer in full only to a non-empty request
	if err != nil {
		return "", 0, err
	}
	return decodeIdentity(answer)
}

// callTwice is like call, but retries once. It is for idempotent requests whose failure a user would see; see peer.AskTwice.
func (c *Cluster) callTwice(ctx context.Context, node string, method uint8, request []byte) ([]byte, error) {
	return peer.AskTwice(ctx, true, func() ([]byte, error) { return c.call(ctx, node, method, request) })
}
