// Package transport implements all traffic that package replication sends between nodes: Raft messages, snapshot transfers,
// and the requests that the Hosts of two nodes exchange about their shards.
//
// # Raft
//
// Transport carries Raft messages and snapshots over connections that a mux.Network opens and accepts. Registry maps each
// replica to the address of its node.
//
// A connection carries either messages or a snapshot, in one direction.
//
//   - Messages: each batch from dragonboat is encoded into one pooled buffer and written immediately, as one frame. A batch
//     that exceeds the frame limit is split, within a message if necessary. While large amounts of entries are being sent,
//     other messages use a second connection; see lanes. A message that only advances the commit index waits up to 2 ms for
//     the next entry; see commitDelayer.
//   - Snapshots: each chunk is one frame. All transfers of a node share one bandwidth limit. The sender finishes with an end
//     frame, and the receiver confirms with another.
//
// Received bytes are untrusted until they are decoded. The decoders of raftpb are not used on them, because a crafted length
// can send those decoders into an endless loop, and nested groups can overflow the stack. Neither can be recovered from. The
// formats of this package are read with wire.Reader, with a limit on every count. The decoders also validate the content:
// they reject node-internal message types, and gaps between the entries of a message. Beyond that, peers are trusted, since
// the Network decides which of them may connect.
//
// Invalid input closes the connection on which it arrived, and has no other effect.
//
// # Requests
//
// Client sends a Request to another node, through a Router, and decodes the response.
//
//   - Every request may be delivered more than once. That is safe because a log entry is applied only once, and a membership
//     change specifies the state that it leads to.
//   - A scan reads each shard from one snapshot. Once it has yielded an item from a node, it does not resume on another node.
//   - The goroutines of a scan exit when the iteration stops, and they prefetch a bounded amount from each node.
//
// All formats are versioned, and decoders refuse what they do not know.
//
// Lock order: no lock of this package is held while another is taken or while
// dragonboat, the Network or the Router is called. The exception is
// commitDelayer.sending, which is held for a whole send.
package transport
