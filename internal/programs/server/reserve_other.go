//go:build !unix

package server

import "net"

// descriptorLimit returns 0, because handles have no such limit.
func descriptorLimit() int { return 0 }

// descriptorOf knows nothing where handles have no such limit.
func descriptorOf(net.Conn) (descriptor, limit int, known bool) { return 0, 0, false }
