//go:build !unix

package limit

import "net"

// descriptorOf knows nothing where handles have no such limit.
func descriptorOf(net.Conn) (descriptor, limit int, known bool) { return 0, 0, false }
