package client

import (
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	placeHeader = "X-Cache-Place" // see the README of the server
	maxShards   = 1 << 16
	maxNodes    = 1 << 10
	// probeInterval is how often a server that has failed gets a read of data that no other known server has.
	probeInterval = time.Minute
)

// places has the facts about a cluster that answers contain: which node each server is, and which nodes have the data of each shard.
// A request then goes to a server that need not ask another one. Outdated knowledge only costs time: each server answers
// for all keys.
type places struct {
	mu      sync.Mutex        // protects the fields below
	servers map[string]int    // by the name of the node
	named   []bool            // by server: an answer has named its node
	failed  map[int]time.Time // by server: when it has failed or was tried last, if it has not answered since
	shards  uint64            // how many there are; 0 if that is not known
	nodes   map[uint64]place  // by shard
}

// place is where the data of a shard are.
type place struct {
	text  string // as it was said
	nodes []string
}

// note learns from the answer of a server.
func (p *places) note(server int, header http.Header) {
	text := header.Get(placeHeader)
	if text == "" {
		return
	}
	shardText, rest, _ := strings.Cut(strings.TrimPrefix(text, "shard="), "; node=")
	node, nodes, found := strings.Cut(rest, "; nodes=")
	numberText, countText, _ := strings.Cut(shardText, "/")
	number, err := strconv.ParseUint(numberText, 10, 16)
	count, countErr := strconv.ParseUint(countText, 10, 17)
	if !found || err != nil || countErr != nil || count > maxShards || number >= count {
		return // of a version that says it in another way
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shards != count || len(p.servers) > maxNodes {
		p.shards, p.nodes, p.servers = count, map[uint64]place{}, map[string]int{}
		clear(p.named)
	}
	p.servers[node], p.named[server] = server, true
	delete(p.failed, server)
	if p.nodes[number].text != nodes {
		p.nodes[number] = place{nodes, strings.Fields(nodes)}
	}
}

// choose returns the server for a request about a primary: the current one if that has its data, else one that has, the leader
// of the shard if possible. While the nodes of some servers are not known, these are tried, and say so. With mayProbe
// the server may be one that has failed.
func (p *places) choose(primary string, current int, mayProbe bool) (server int, failed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shards == 0 {
		return current, false
	}
	at := p.nodes[xxhash.Sum64String(primary)%p.shards]
	best := -1
	for _, node := range at.nodes {
		server, known := p.servers[node]
		if known && server == current {
			return current, false
		}
		if known && best < 0 {
			best = server
		}
	}
	if best < 0 && len(at.nodes) > 0 {
		for server, named := range p.named {
			when, failed := p.failed[server]
			if failed && mayProbe && time.Since(when) >= probeInterval {
				p.failed[server] = time.Now()
				return server, true
			}
			if !failed && !named {
				return server, false
			}
		}
	}
	if best < 0 {
		return current, false
	}
	return best, false
}

// forget is called when a server does not answer: until it does, others are chosen.
func (p *places) forget(server int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failed[server] = time.Now()
	for node, at := range p.servers {
		if at == server {
			delete(p.servers, node)
		}
	}
}
