// Package gossip is the membership protocol of a cluster: which nodes are alive or
// suspect, the metadata that each one publishes, and how far their clocks are apart. It
// runs hashicorp/memberlist over the one port of the node.
//
// Gossip only reports, and decides nothing. The catalog determines which nodes are members and
// where replicas live. A node without replicas does not gossip. Its Observer polls members instead.
//
// # Names and addresses
//
// memberlist identifies a node by a name and an IP address. The name is
// <id>-<boot number>@<advertised address>. Each start of a node is thus a new member, which need
// not refute the failure of the previous start. The name alone tells where to connect, even for a
// DNS name. The IP address is only a placeholder: a hash of the advertised address.
//
// # Connections
//
// A connection begins with a frame of internal/base/wire that says whether it carries packets or a stream.
// What memberlist sends as UDP packets travels as frames, on one connection per peer and direction.
// The receiver acknowledges them, so that the sender can detect and replace a dead connection.
// Each memberlist stream gets its own connection, which carries the raw bytes.
//
// # Shutdown
//
// Close closes all connections and waits for all goroutines. It injects acknowledgments for
// memberlist's pending probes, which would otherwise block for up to eight probe intervals.
// memberlist's suspicion timers remain until they fire, but have no effect.
//
// Lock order: memberlist's locks come before the locks of this package, which are leaves.
package gossip
