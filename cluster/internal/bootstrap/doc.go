// Package bootstrap forms a cluster from nodes with empty data directories. If n nodes are
// expected, n of them, the founders, create the cluster together, and all others join it.
// Crashes, restarts, late nodes and partitions never lead to two clusters.
//
// A new node calls the addresses in its peer list and any that it learns from other nodes. Each
// message carries the promises that its sender has saved on disk. A response from a member of an
// existing cluster ends the search. Bootstrapper does the I/O. The rules are in core, which has no
// clock, network or disk, and is tested with random schedules.
//
// # Agreement
//
// The nodes agree on one proposal as in single-decree Paxos. The quorum is all acceptors, because
// there is no known membership yet of which a majority could decide.
//
// A proposal has a ballot number and names n founders. It also names as witnesses all other nodes
// that can be reached from the founders by following peer lists. Founders and witnesses together
// are its acceptors. A proposal is decided once every acceptor has accepted it. Its hash is the
// cluster ID.
//
// The durable state of a node is the lowest ballot that it still accepts (minBallot), and at
// most one accepted proposal.
//
//  1. A node accepts a proposal only if it has not accepted another one, is one of its acceptors,
//     agrees with its settings, the ballot is at least minBallot, and all nodes that the node's
//     own peer list leads to are acceptors. minBallot then becomes the ballot + 1.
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
// list that changes between two starts counts as it was when the node accepted. Each address must
// lead to one node. A name with several IP addresses (Config.Each) therefore counts as a list of
// those addresses if different nodes answer at them, as with a Kubernetes service. Such a name is
// resolved repeatedly until the node accepts. A load balancer with one address is not recognized.
//
// Every listed node must therefore answer once before a cluster is created, even if n others have
// answered. It may be bootstrapping a cluster with other nodes on the far side of a partition. Run
// logs the addresses that it is waiting for.
//
// # Convergence
//
// A node that has accepted nothing accepts the acceptable proposal with the highest ballot, and on
// a tie the lowest hash. It rejects proposals that it could never accept. If none is acceptable, it
// makes its own. The founders are the first n nodes, by ID, that it can reach along with all their
// peers, and the ballot is the lowest that no acceptor has rejected. Once all nodes reach each
// other, they propose the same founders. The accepted proposal with the lowest ballot is eventually
// accepted or rejected by each of its acceptors, so it is either decided or withdrawn. There are
// only finitely many proposals.
//
// A node fails if all its peers contradict its settings, unless those settings are Defaults. In
// that case it waits for the others to create a cluster, and logs an error if they all respond but
// create none.
//
// If a data directory is lost between its acceptance and the decision, the other nodes wait forever.
// They have no data yet, so their directories can safely be emptied too.
//
// Lock: Bootstrapper.mu protects the core. It is not held during calls and writes.
package bootstrap
