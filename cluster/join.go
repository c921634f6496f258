package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/bootstrap"
	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
)

// listen starts the RPC server and client of this node.
func (c *Cluster) listen() (err error) {
	saved, err := c.cfg.Files.Load(foundingFile, bootstrap.CheckSaved)
	if err != nil {
		return fmt.Errorf("%s: %w", foundingFile, err)
	}
	if len(saved) == 0 { // renewDirectory leaves an empty file
		saved = nil
	}
	c.pool = peer.NewPool(c.peerConfig())
	c.links = peer.NewLinks(c.cfg.NodeID, c.pool, c.router.address, peer.LinkMethods{
		Relay: methodRelay, Probe: methodIdentify, Stream: streamShard, RelayStream: streamRelay,
	})
	c.bootstrap, err = bootstrap.New(bootstrap.Config{
		Self:           bootstrap.Peer{Node: c.cfg.NodeID, Directory: c.membership.Directory, Addr: c.cfg.Address, Zone: c.cfg.Zone},
		Settings:       c.bootstrapSettings(),
		Defaults:       bootstrap.Defaults{Expect: c.cfg.ExpectInferred, Shards: c.cfg.Shards == 0, Replication: c.cfg.Asked.ReplicationFactor == 0},
		OldestProtocol: OldestProtocol, NewestProtocol: Protocol, Outside: c.cfg.NoReplicas,
		Peers: c.cfg.Peers, Each: c.cfg.Each, Saved: saved, MayAccept: c.cfg.MayBootstrap, Logger: c.cfg.Logger,
		Save: func(data []byte) error { return c.cfg.Files.Save(foundingFile, data) },
		Call: func(ctx context.Context, addr string, request []byte) ([]byte, error) {
			return c.pool.Call(ctx, addr, methodBootstrap, request)
		},
	})
	if err == nil && c.membership.Cluster != "" {
		err = c.announceMembership() // before other nodes can ask
	}
	if err == nil {
		c.server, err = peer.NewServer(c.peerConfig(), handler{c})
	}
	if err != nil {
		c.pool.Close()
	}
	return err
}

// seedChannelAge is how long a channel to an address without a node ID is used before its host name is resolved again.
const seedChannelAge = 5 * time.Second

// peerConfig returns the configuration of RPCs.
func (c *Cluster) peerConfig() peer.Config {
	return peer.Config{Network: c.network, Logger: c.cfg.Logger, AnyNodeAge: seedChannelAge}
}

// bootstrapSettings returns the settings on which nodes must agree to bootstrap a cluster together.
func (c *Cluster) bootstrapSettings() bootstrap.Settings {
	t := bootstrap.Settings{Name: c.cfg.Name, Expect: c.cfg.Expect, Shards: c.cfg.Shards, Replication: c.cfg.Replication}
	if t.Expect > 0 && t.Shards == 0 {
		t.Shards = DefaultShards
	}
	return t
}

// disconnect ends all connections.
func (c *Cluster) disconnect() {
	c.server.Close()
	c.pool.Close()
}

// findCluster finds out which cluster the node belongs to, and saves that.
func (c *Cluster) findCluster(ctx context.Context) error {
	switch {
	case c.membership.Cluster != "":
		return c.checkDirectory(ctx)
	case len(c.cfg.Peers) == 0:
		if c.bootstrap.HasAccepted() {
			return fmt.Errorf("%w: this node already agreed to bootstrap a cluster with other nodes; list them as peers again", base.ErrInvalid)
		}
		c.newMember = true
		c.setNewCluster(c.cfg.Lineage+newID()[len(c.cfg.Lineage):], c.cfg.Shards, []founder{c.self()})
		if err := c.awaitListing(ctx); err != nil { // with the new cluster ID set, members that probe this node notice another cluster
			return err
		}
	default:
		c.newMember = true
		res, err := c.bootstrap.Run(ctx)
		if err != nil {
			return err
		}
		if res.Join != nil {
			return c.join(ctx, res.Join)
		}
		var founders []founder
		for _, p := range res.Founded.Founders {
			founders = append(founders, founder{ID: p.Node, Directory: p.Directory, Addr: p.Addr, Zone: p.Zone})
		}
		c.setNewCluster(res.Founded.ID, res.Founded.Settings.Shards, founders)
	}
	var err error
	if c.firstFormat, err = c.chooseFirstFormat(ctx); err != nil {
		return err
	}
	if err := c.save(); err != nil {
		return err
	}
	return c.announceMembership()
}

// announceMembership makes the bootstrapper tell new nodes which cluster this node belongs to.
func (c *Cluster) announceMembership() error {
	m := bootstrap.Membership{Cluster: c.membership.Cluster, Name: c.cfg.Name, Shards: c.membership.Shards, Addresses: []string{c.cfg.Address}}
	for _, f := range c.membership.Founders {
		if f.Addr != c.cfg.Address && len(m.Addresses) < maxAnnounced {
			m.Addresses = append(m.Addresses, f.Addr)
		}
	}
	return c.bootstrap.SetMember(m)
}

// maxAnnounced is the maximum number of member addresses that are sent to a new node.
const maxAnnounced = 16

// self returns this node's description for a bootstrap or a join request.
func (c *Cluster) self() founder {
	return founder{ID: c.cfg.NodeID, Directory: c.membership.Directory, Addr: c.cfg.Address, Zone: c.cfg.Zone}
}

// setNewCluster records, in memory, that this node is bootstrapping the given cluster with the given founders.
func (c *Cluster) setNewCluster(cluster string, shards int, founders []founder) {
	if shards == 0 {
		shards = DefaultShards
	}
	c.membership.Cluster, c.membership.Shards, c.membership.Founders = cluster, shards, founders
	c.founder = true
	c.membership.Founded = c.cfg.Clock().UnixMicro()
	c.network.SetCluster(cluster)
}

// joinReminder is the interval between log messages while the node waits for a member to add it.
const joinReminder = 5 * time.Second

// join asks the members of a cluster, one after the other, to add this node.
func (c *Cluster) join(ctx context.Context, m *bootstrap.Membership) error {
	if c.cfg.Shards != 0 && c.cfg.Shards != m.Shards {
		return fmt.Errorf("%w: the cluster has %d shards, not %d; the shard count cannot be changed", base.ErrInvalid, m.Shards, c.cfg.Shards)
	}
	var last error
	sent := false // whether a member may have applied one of the requests
	began := time.Now()
	for lastLogged := began; ; {
		var reasons []error
		for _, addr := range slices.Concat(m.Addresses, c.cfg.Peers) { // the announced addresses may be outdated
			attempt, cancel := context.WithTimeout(ctx, attemptTimeout) // this member may lack a quorum that another one has
			buf, err := c.askToJoin(attempt, addr, m.Cluster)
			cancel()
			if err == nil {
				return mayHaveJoined(c.saveJoined(m, buf))
			}
			if errors.Is(err, base.ErrInvalid) {
				return err
			}
			reasons, sent = append(reasons, err), sent || peer.MayBeApplied(err)
		}
		if last == nil || ctx.Err() == nil { // keep the previous errors if ctx interrupted this round
			last = errors.Join(reasons...)
		}
		if time.Since(lastLogged) >= joinReminder {
			c.cfg.Logger.Log(ctx, bootstrap.WaitLevel(time.Since(began)), "no member has accepted this node yet", "error", last)
			lastLogged = time.Now()
		}
		if c.poll(ctx) == nil {
			continue
		}
		err := fmt.Errorf("%w: no member confirmed that it added this node: %v; %w", base.ErrUnavailable, last, base.Ended(ctx))
		if sent {
			return mayHaveJoined(err)
		}
		return err
	}
}

// askToJoin sends a join request to the member at addr, in the newest encoding that the member supports.
func (c *Cluster) askToJoin(ctx context.Context, addr, cluster string) ([]byte, error) {
	member, err := describeNode(addr, c.formatCallByAddress(ctx))
	if err := cmp.Or(err, checkReleases(member)); err != nil {
		return nil, err
	}
	q, method := c.joinRequest(cluster), methodEnter070
	if member.NewestFormat < base.Format070 {
		q.Protections, method = catalog.Protections{}, methodEnter060
	}
	return c.pool.Call(ctx, addr, method, q.Append(nil))
}

// joinRequest returns this node's request to join a cluster, with all fields that the newest encoding has.
func (c *Cluster) joinRequest(cluster string) *joinRequest {
	return &joinRequest{Cluster: cluster, Node: c.self(), Kind: c.cfg.kind(), Protections: c.cfg.declared()}
}

// mayHaveJoined wraps the error of a join that the cluster may have applied. It returns nil if err is nil.
func mayHaveJoined(err error) error {
	if err == nil {
		return nil
	}
	return withUnknownOutcome(fmt.Errorf("%w; the node may already be a member, so open it again with this directory", err))
}

// saveJoined saves the node's membership, and the encoded catalog in buf that the join returned.
func (c *Cluster) saveJoined(m *bootstrap.Membership, buf []byte) error {
	state, err := catalog.Decode(buf)
	if err != nil {
		return fmt.Errorf("%w: cannot read the cluster catalog: %w", base.ErrUnavailable, err)
	}
	c.membership.Cluster, c.membership.Shards = m.Cluster, m.Shards
	c.network.SetCluster(m.Cluster)
	c.catalog.Update(state)
	// Save the catalog first. Without it, a restarted member could not find the other nodes.
	if err := c.cfg.Files.Save(catalogFile, state.Encode()); err != nil {
		return err
	}
	if err := c.save(); err != nil {
		return err
	}
	return c.announceMembership()
}

// registerLoop registers this node in the catalog with its current address, and then keeps renewing its boot number.
// A founder first writes the initial catalog. The loop registers the node again if the cluster has forgotten it.
func (c *Cluster) registerLoop(ctx context.Context) {
	refused := ""
	for {
		if err := c.checkOriginal(ctx); err != nil {
			c.fence(err)
			return
		}
		err := c.register(ctx)
		if err == nil {
			c.wakeRefresh()
			if !c.renewBootLoop(ctx) {
				return
			}
			continue
		}
		if c.host.Load().Err() != nil {
			return
		}
		state := c.catalog.State()
		wasForgotten := c.cfg.Transient && state.Founded() && !c.isListed(state) && c.mustRegister(state)
		if wasForgotten && errors.Is(err, base.ErrInvalid) {
			c.fence(fmt.Errorf("%w: the cluster has forgotten this node, and does not accept it again: %v", base.ErrRemoved, err))
			return
		}
		if errors.Is(err, base.ErrInvalid) && err.Error() != refused {
			refused = err.Error()
			c.cfg.Logger.Error("the cluster rejected this node as a member", "error", err)
			c.cfg.Alert(alertRefused, err.Error(), true)
		}
		if c.sleep(ctx, 2*tick) != nil {
			return
		}
	}
}

// alertRefused is raised on a node that the cluster refuses as a member.
const alertRefused = "not_a_member"

// register makes one attempt to write this node's record and boot number to the catalog.
func (c *Cluster) register(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	if len(c.membership.Founders) > 0 && !c.catalog.State().Founded() && !c.catalogDamaged {
		if err := c.writeFirstCatalog(ctx); err != nil {
			return err
		}
	}
	if _, err := c.addMember(ctx, c.joinRequest(c.ID()), base.NewestFormat); err != nil || c.cfg.NoReplicas {
		return err
	}
	if err := c.cancelLeave(ctx); err != nil {
		return err
	}
	return c.registerBoot(ctx)
}
