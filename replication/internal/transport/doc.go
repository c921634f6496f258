// Package transport has all that replication sends from node to node: the
// messages and the snapshots of raft, and the requests that the Hosts of two nodes
// exchange about their shards.
//
// # Raft
//
// Transport carries the messages and the snapshots of raft over connections that a
// mux.Network opens and accepts. Registry knows at which address each replica is to
// be found.
//
// A connection is of one kind and goes one way. Messages: each batch that
// dragonboat hands over is encoded into one pooled buffer and written at once,
// as one frame; a batch over the limit is split, within a message if need be.
// While entries are heavy, other messages take a second connection; see lanes.
// A commit notice waits up to 2 ms for the next entry; see commitDelayer.
// Snapshots: each chunk is a frame, paced by a limiter that all streams of the
// node share, and at the end of the stream both sides say so.
//
// Received bytes are untrusted until decoded. The decoders of raftpb are not used
// on it: a length can send them backwards into an endless loop and nested
// groups run them out of stack, neither of which can be recovered from. The
// formats here are read by wire.Reader, with a limit on every count. What a
// decoder lets through is also admissible: no local message types, no gaps
// between the entries of a message. Beyond that peers are trusted: the Network
// decides which may connect.
//
// A fault closes the connection that it came over and nothing else.
//
// # Requests
//
// Client sends a Request to another node, through a Router, and decodes the answer.
//
//   - Every request may be delivered more than once: an entry is applied once, and a change of a
//     raft group names the state that it leads to.
//   - What a scan yields of one shard is from one snapshot: once an item of a node's answer was
//     yielded, no other node continues it.
//   - The goroutines of a scan end with its iteration, and what they fetch ahead is bounded for each
//     node.
//
// All formats are versioned, and decoders refuse what they do not know.
//
// Lock order: no lock of this package is held while another is taken or while
// dragonboat, the Network or the Router is called. The exception is
// commitDelayer.sending, which is held for a whole send.
package transport
