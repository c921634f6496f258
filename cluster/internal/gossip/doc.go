// Package gossip is the membership protocol of a cluster: which nodes are alive or
// suspect, the metadata that each one publishes, and how far their clocks are apart. It
// runs hashicorp/memberlist over the one port of the node.
//
// Nothing here is a decision. Which nodes are members and where replicas live is in the
// catalog. A node without replicas does not take part: its Observer asks the members.
//
// # Names and addresses
//
// memberlist identifies a node by a name and an IP address. The name is
// <id>-<boot number>@<advertised address>. So each start of a node is a new member, which need not
// refute the failure of the one before, and the name alone says where to connect, also to a DNS name. The IP address is a hash of the advertised address and means nothing.
//
// # Connections
//
// A connection begins with a frame of internal/base/wire that says whether it carries packets or a stream.
// Packets, which memberlist takes for UDP, are frames on one connection per peer and
// direction; the receiver acknowledges them, so that a connection that loses them is
// replaced. A stream is a connection of its own with memberlist's bytes.
//
// # Shutdown
//
// Close closes all connections, acknowledges the probes that memberlist waits for, as it
// would do so for up to eight probe intervals, and waits for all goroutines. Timers of
// suspicions stay in memberlist until they fire, without effect.
//
// Lock order: the locks of memberlist, then those of this package, of which none is held
// while another is taken.
package gossip
