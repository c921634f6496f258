package client

import (
	"net"
	"time"
)

// deadAfter is how long the machine of a server may acknowledge nothing before a connection ends. A firewall that has forgotten a
// connection drops its packets, and TCP would repeat them for a quarter of an hour. A server that is only slow still acknowledges.
const deadAfter = 5 * time.Second

// keepAlive finds dead connections that send nothing about as soon: those of watches, and the idle ones, each of which would
// cost a later call deadAfter.
func keepAlive() net.KeepAliveConfig {
	return net.KeepAliveConfig{Enable: true, Idle: 3 * time.Second, Interval: time.Second, Count: 3}
}

// ackTimeout is deadAfter for a request. Linux also counts the time in which a busy server does not read a large body.
func (q *request) ackTimeout() time.Duration {
	if len(q.body) > largeBody {
		return maxWriteSilence
	}
	return deadAfter
}
