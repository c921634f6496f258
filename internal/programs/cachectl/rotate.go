package cachectl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// rotated is what became of the keys of one node.
type rotated struct {
	Node        string         `json:"node"`
	Progress    cache.Progress `json:"progress"`
	TookMS      int64          `json:"took_ms"`
	KeyFile     string         `json:"key_file"`      // that it needs from now on
	OldKeyFiles []string       `json:"old_key_files"` // that its server was started with, too
	// KeyFingerprint names the key in KeyFile, and KeyChanged says that the node needed another one before. Older servers send neither.
	KeyFingerprint string `json:"key_fingerprint,omitempty"`
	KeyChanged     bool   `json:"key_changed,omitempty"`
}

// rotateKeys has each server that was named encrypt its files with a new key, one after the other. It says whether
// the old master key may go: not before every node of the cluster has done that, with a new master key.
func rotateKeys(ctx context.Context, c *call, _ []string) error {
	var done []rotated
	var failures []error
	members := map[string]bool{} // whether the node has rotated
	for _, server := range flagvalue.List(c.server) {
		one, err := c.at(server).rotateOne(ctx, members)
		if err != nil {
			failures = append(failures, err)
			continue
		}
		if one == nil {
			continue // another name of the same server, or a gateway
		}
		done = append(done, *one)
		if !c.json {
			c.printf("%s: %s re-encrypted in %s\n", one.Node, bytesText(one.Progress.DoneBytes), durationText(time.Duration(one.TookMS)*time.Millisecond))
		}
	}
	if len(done) == 0 && len(failures) > 0 {
		return failures[0]
	}
	for _, err := range failures {
		c.printError(err)
	}
	maps.DeleteFunc(members, func(_ string, ready bool) bool { return ready })
	missing := append([]string{}, slices.Sorted(maps.Keys(members))...) // not null in JSON
	verdict, mayGo := verdictOnOldKey(done, missing, len(failures) > 0)
	if site, err := c.readStandby(ctx); mayGo && err == nil && site.Role == cache.SiteStandby { // older servers have no role
		verdict, mayGo = "this site is a standby, and needs the old key for replay until the primary has rotated to the same new key", false
	}
	if err := c.say(map[string]any{"nodes": done, "missing": missing, "old_key_may_go": mayGo}, "%s\n", verdict); err != nil {
		return fmt.Errorf("%w; %s", err, verdict)
	}
	return yesOrNo(mayGo, nil)
}

// verdictOnOldKey says whether the old master key may go. The verdict names the keys: all servers may still run as for the rotation before.
func verdictOnOldKey(done []rotated, missing []string, failed bool) (verdict string, mayGo bool) {
	var old, needed, fresh, unchanged, unknown []string
	for _, one := range done {
		old, needed = append(old, one.OldKeyFiles...), append(needed, one.KeyFile)
		if one.KeyChanged {
			fresh = append(fresh, one.KeyFingerprint)
		}
	}
	for _, one := range done {
		switch {
		case slices.Contains(old, one.KeyFile): // it is the old key of another server
			unchanged = append(unchanged, one.Node)
		case len(one.OldKeyFiles) > 0 || slices.Contains(fresh, one.KeyFingerprint): // it has the new key, by this run or an earlier one
		case one.KeyFingerprint == "" && one.KeyFile != "":
			unknown = append(unknown, one.Node)
		default:
			unchanged = append(unchanged, one.Node)
		}
	}
	if len(old) == 0 {
		old = []string{"the one that was replaced"}
	}
	keepNew := ""
	if len(fresh) > 0 {
		keepNew = ". Keep the new key too, which other nodes already need: " + eachOnce(fresh)
	}
	switch {
	case len(missing) > 0:
		return "the old key is still needed by " + strings.Join(missing, ", ") + ". List all servers in --server and run this command again" + keepNew, false
	case failed:
		return "the old key is still needed: run this command again when all servers are reachable" + keepNew, false
	case len(unchanged) > 0:
		return "the master key is unchanged and still needed by " + strings.Join(unchanged, ", ") +
			". To replace it, restart the server with --key-file NEW,OLD and run this command again. A --key-command must print the new key, then the old one" + keepNew, false
	case len(unknown) > 0:
		return "cannot tell whether the master key of " + strings.Join(unknown, ", ") + " has changed, because that release does not report it. Keep all keys. Current key: " + eachOnce(needed), false
	}
	return "the old key can be retired: " + eachOnce(old) + ". Keep a copy as long as older backups exist. Current key: " + eachOnce(needed), true
}

// eachOnce lists names without repetitions.
func eachOnce(names []string) string {
	return strings.Join(slices.Compact(slices.Sorted(slices.Values(names))), ", ")
}

// rotateOne has the server rotate, and notes it in members, with the nodes that this one knows. It returns nil for a
// node that has rotated already, and for a gateway.
func (c *call) rotateOne(ctx context.Context, members map[string]bool) (*rotated, error) {
	var there lists
	if err := c.get(ctx, "/api/cluster/nodes", &there); err != nil {
		return nil, err
	}
	self := ""
	data, peers := splitNodes(there.Nodes) // the peers have no files to encrypt
	for _, n := range data {
		if n.State == "removed" {
			continue
		}
		if _, known := members[n.ID]; !known {
			members[n.ID] = false
		}
		if n.Self {
			self = n.ID
		}
	}
	if slices.ContainsFunc(peers, func(n cache.NodeInfo) bool { return n.Self }) {
		return nil, nil
	}
	if self == "" {
		return nil, errors.New(c.server + " did not report its node ID")
	}
	if members[self] {
		return nil, nil
	}
	one, _, err := work[rotated](ctx, c, "re-encrypting "+self, http.MethodPost, "/api/storage/rotatekeys", nil)
	if err != nil && !errors.Is(err, cache.ErrPermission) && !errors.Is(err, cache.ErrInvalid) {
		_, _ = fmt.Fprintf(c.errors, "%s may already need the new master key; keep both keys until this command succeeds\n", self)
	}
	if err != nil {
		return nil, err
	}
	one.Node = cmp.Or(one.Node, self) // a load balancer may have given the request to another server; older ones name no node
	members[one.Node] = true
	return &one, nil
}
