// Package bootstrap forms a cluster from nodes with empty data directories. Nodes that
// expect n nodes found it together; all others join it. Crashes, restarts, late nodes
// and partitions never lead to two clusters.
//
// A new node calls the addresses of its peer list and those it learns of, and answers calls.
// Each message carries what its sender has promised on its disk; the answer of a member of a
// cluster ends the search. Bootstrapper does the I/O. The rules are in core, which has no
// clock, no network and no disk, and is checked with random schedules.
//
// # Agreement
//
// The nodes agree on one proposal as in single-decree Paxos, with a quorum of all acceptors,
// as the members, of which a majority could decide, are not known yet.
//
// A proposal has a ballot number and names n founders, and as witnesses all other nodes that
// the peer lists of the founders lead to, directly or through the lists of those. Founders and
// witnesses are its acceptors. It is decided if each acceptor has accepted it. The cluster id is
// its hash.
//
// The durable state of a node is the lowest ballot that it still accepts (minBallot), and at
// most one accepted proposal.
//
//  1. A node accepts a proposal only if it has not accepted another one, is an acceptor of it,
//     agrees with its settings, its ballot is at least minBallot, and all nodes that its own
//     peer list leads to are acceptors. minBallot becomes the ballot + 1.
//  2. A node may raise minBallot at any time.
//  3. An acceptor rejects a proposal that it has not accepted if minBallot is above its ballot,
//     or if it is a member of another cluster. A node becomes a member of a cluster only
//     while it has accepted no other proposal.
//  4. A node withdraws its acceptance only if it knows that an acceptor rejects the proposal.
//  5. The state is on the disk before it is sent to another node.
//
// A decided proposal stays decided: let z be the first acceptor to reject it. At that moment no
// node can have withdrawn its acceptance (4). So z has not accepted the proposal, and never will
// (1), and it is never decided. Hence an acceptance counts however long ago it was received, and
// late, lost and repeated messages do no harm.
//
// Two decided proposals with a common acceptor are the same, as that node withdraws neither and
// accepts at most one.
//
// Two decided proposals have a common acceptor if the peer lists are connected, that is, if
// following them from any two nodes leads to a common node: the acceptors of each proposal are
// closed under the lists (1). Equal lists are connected, and so are lists with a common seed. A
// list that is changed between two starts counts as it was when the node accepted. Each address
// must lead to one node. So a name with several IP addresses (Config.Each) counts as a list of them if different
// nodes answer there, as at that of a service, and is looked up again until the node accepts. A load balancer with
// one address is not recognized.
//
// So each listed node has to answer once before a cluster is founded, even if n others have: it
// may be founding a cluster with others on the far side of a partition. Run logs the addresses
// that it waits for.
//
// # Convergence
//
// A node that has accepted nothing accepts the acceptable proposal with the highest ballot, then
// the lowest hash, and rejects those that it never could. If there is none, it proposes the first
// n nodes, by id, of those that it reaches together with all their peers, with the lowest ballot
// that no acceptor has rejected. Once all nodes reach one another they propose the same nodes. Of
// the accepted proposals, that with the lowest ballot is accepted or rejected by every acceptor
// that has accepted none or another one; so it is decided or withdrawn, and there are finitely many.
//
// A node fails if all its peers contradict its settings, unless those are Defaults. Then it waits for the others to found a
// cluster, and logs an error if they all respond and do not.
//
// If a data directory is lost between an acceptance and the decision, the others wait for ever.
// They have no data yet: their directories can be emptied too.
//
// Lock: Bootstrapper.mu protects the core. It is not held during calls and writes.
package bootstrap
