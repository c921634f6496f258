package cluster

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/cluster/internal/catalog"
	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/mux"
)

const (
	// testDialTimeout allows for one lost packet, and leaves time for the response within rpcTimeout.
	testDialTimeout = 1500 * time.Millisecond
	// testDialInterval is the least time between two rounds of test dials, each of which costs a TLS handshake per peer.
	testDialInterval = 2 * time.Second
	// maxLinkErrorBytes bounds the text of a dial error, which may quote a certificate.
	maxLinkErrorBytes = 300
)

// DialPeers opens a new connection to each member that this node watches or shares a group with, and returns the results.
// Connections that are already open do not prove that an election or a restart could open new ones.
// The call takes up to testDialTimeout.
func (c *Cluster) DialPeers() []base.Link {
	round, mustFinish := c.testDials.Join(testDialInterval, testDialInterval)
	if mustFinish {
		round.Finish(c.dialEach(c.dialedMembers()))
	}
	return slices.Clone(round.Result())
}

// dialedMembers returns the members that DialPeers dials, sorted.
func (c *Cluster) dialedMembers() []string {
	nodes := c.watchedMembers()
	for _, r := range c.catalog.State().ReplicasOf(c.cfg.NodeID) {
		nodes = append(nodes, c.replicaNodes(r.Group)...)
	}
	slices.Sort(nodes)
	return slices.DeleteFunc(slices.Compact(nodes), func(id string) bool { return id == c.cfg.NodeID })
}

func (c *Cluster) dialEach(nodes []string) []base.Link {
	ctx, cancel := context.WithTimeout(context.Background(), testDialTimeout)
	defer cancel()
	links := make([]base.Link, len(nodes))
	var dials sync.WaitGroup
	for i, node := range nodes {
		dials.Go(func() { links[i] = c.testDial(ctx, node) })
	}
	dials.Wait()
	return links
}

func (c *Cluster) testDial(ctx context.Context, node string) base.Link {
	began := time.Now()
	target, err := c.router.address(node)
	if err == nil {
		var conn net.Conn
		if conn, err = c.cfg.Network.Dial(ctx, target, peer.Kind); err == nil {
			_ = conn.Close() // nothing was sent
			return base.Link{To: node}
		}
	}
	err = c.nameOtherNode(node, err)
	text := strings.TrimPrefix(strings.ReplaceAll(err.Error(), "\n", "; "), base.ErrUnavailable.Error()+": ")
	text = strings.ToValidUTF8(text[:min(len(text), maxLinkErrorBytes)], "")
	return base.Link{To: node, Cause: mux.CauseOf(err), Error: text, Heard: c.awaitProbeFrom(ctx, node, began)}
}

// nameOtherNode improves a TLS host name error if the presented certificate belongs to another member: the result names that
// member. The handshake fails too early for the member to introduce itself. Other errors are returned unchanged.
func (c *Cluster) nameOtherNode(node string, err error) error {
	wrong, ok := errors.AsType[x509.HostnameError](err)
	if !ok || wrong.Certificate == nil {
		return err
	}
	isFor := func(n catalog.NodeRecord) bool {
		host, _, _ := net.SplitHostPort(n.Addr) // on error host is "", which matches no certificate
		return wrong.Certificate.VerifyHostname(host) == nil
	}
	if wanted, _ := c.catalog.State().Node(node); isFor(wanted) {
		return err // it is the right node, and its certificate lacks the name that all nodes share
	}
	for _, n := range c.catalog.State().Members() {
		if isFor(n) {
			return fmt.Errorf("%w: %s leads to a machine with the certificate of %q", mux.ErrOtherNode, wrong.Host, n.ID)
		}
	}
	return err
}

// awaitProbeFrom reports whether a probe from node arrives later than after. It waits only if the node has probed recently.
func (c *Cluster) awaitProbeFrom(ctx context.Context, node string, after time.Time) bool {
	for {
		heard := c.presence.heardFrom(node)
		if heard.After(after) {
			return true
		}
		if time.Since(heard) >= heardTimeout || c.sleep(ctx, tick/10) != nil {
			return c.presence.heardFrom(node).After(after)
		}
	}
}
