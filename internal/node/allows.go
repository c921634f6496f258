package node

import "github.com/distributedcache/cache/internal/access"

// AllowsSomewhere reports whether a rule of the caller allows one of the rights on any key. It records nothing.
func (n *Node) AllowsSomewhere(need access.Access) bool { return n.mayEnter(need) == nil }
