// Package mux implements the single port through which a node talks to other nodes. It accepts connections, reads their kind from
// the first bytes, and hands each to the service for that kind. It also opens such connections to other nodes.
//
// A connection begins with a hello from the dialing side and an answer from the accepting side. Each is five bytes, and is sent
// inside TLS if TLS is enabled. Dial waits for the answer, so that it can fail with a specific reason (see the errors of this
// package) instead of leaving the first use of the connection to fail without one. For example, the peer may have refused our
// certificate, may not serve the kind, or may use another protocol version, or only one side may use TLS.
//
// When it dials a Target, the dialing side asks for the peer's node ID before its hello, and drops the connection if the wrong node
// answers. A node of an older version refuses that request, and is dialed again without it.
//
// Invariants:
//   - With TLS, no byte of a hello is read until each side has verified the other's certificate. Only TLS 1.3 is used, whatever
//     the given tls.Config says, and sessions are never resumed.
//   - Without TLS, only loopback addresses are listened on and dialed.
//   - The resources that unauthenticated peers can use are bounded: the total number of connections, the number and duration of
//     unfinished handshakes, and log lines. Neither a slow handshake nor an idle connection delays other connections.
//   - Dialed connections belong to the caller. Accepted connections belong to the Mux, which closes them and waits for their
//     handlers, both in the stop function of Serve and in Close.
//
// Lock order: Mux.mu is a leaf; nothing that may block is called under it.
package mux
