package node

import "github.com/distributedcache/cache/internal/access"

// AllowsSomewhere reports whether the caller has at least one of the permissions in need on at least one key. It writes no audit record.
func (n *Node) AllowsSomewhere(need access.Access) bool { return n.mayEnter(need) == nil }
