//go:build !linux

package client

import (
	"net"
	"time"
)

// limitUnacknowledged does nothing where there is no TCP_USER_TIMEOUT.
func limitUnacknowledged(net.Conn, time.Duration) {}
