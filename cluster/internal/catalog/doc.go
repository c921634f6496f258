// Package catalog is the replicated metadata of a cluster: its nodes and their states, the placement of
// the replicas, the settings, and the roles and tokens.
//
// The records are items of an extra shard, the catalog shard. A State is an immutable
// view of all of them. A transition is a pure function from a State to the conditional
// writes of one atomic batch. An Editor reads the State, runs a transition and writes the
// result, and retries if another editor interfered. A Cache holds a node's newest State,
// and notifies the goroutines that wait for a newer one.
//
// # Records
//
//	("cluster", "")         Settings
//	("epoch", "")           written with every change
//	("node", <node id>)     NodeRecord
//	("shard", "%05d")       GroupRecord, by group ID, including the catalog's own group
//	("move", "")            Regrouping
//	("options", "")         Options
//	("leaderzones", "")     the zones that should lead
//	("eviction", "")        the eviction rules
//	("upgrade", "")         the format that the cluster has decided to finalize
//	("requirements", "")    what the cluster enforces on every node
//	("boot", <directory>)   the newest boot number of a member's directory
//	("forgotten", "")       written whenever transient nodes are forgotten
//	("placement", "")       the epoch of the last change that concerned more than nodes without replicas
//	("role", <name>)        a role, and
//	("token", <id>)         a token, as internal/access writes them
//
// Items with any other primary are preserved but not interpreted. Each value starts with
// its own version byte, and a value with an unknown, newer version is rejected.
//
// # Invariants
//
//   - Every transition also writes the epoch item, on the condition that it is unchanged.
//     All changes are thus totally ordered, each applies only to the exact State that it was
//     computed from, and the version of the epoch item identifies a State. Every other write
//     is conditional too.
//   - A replica ID is in its group's record before it is used anywhere else. IDs are allocated
//     from GroupRecord.Next, and never reused.
//   - A group has at most one replica per node. A replica is lost if its directory ID is not
//     its node's current one: the disk was wiped, the node was removed, or the replica is
//     corrupt and was given an impossible directory ID. A lost replica occupies its node until
//     it is deleted, since Raft cannot have two members on one node either.
//   - A removed node keeps its record. It may return only with a new directory, so that none
//     of its old replicas can return. A transient node is forgotten instead, which deletes its
//     record, but only once it has no replicas.
//   - Transitions are idempotent: they return no writes if the State already has the change.
//     An edit with an unknown outcome can therefore simply run again.
//
// Build refuses records that violate these invariants.
//
// # Locks
//
// Cache.mu is a leaf lock. States are immutable and need no lock.
package catalog
