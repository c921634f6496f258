// Package archiver implements continuous backup: base backups and a log of changes in an object store.
//
// The log is the output of a watch of all keys, split into objects called segments. A base is an ordinary backup, split into
// objects called parts, and described by a manifest. A session is one period in which a node archives. DESIGN.md defines the other
// terms, and describes the objects and the reasons for them.
//
// Invariants:
//
//   - A segment has all changes in its range of versions, so it never splits a transaction.
//   - A segment either continues one that is in the store, or is empty and marks the start of the log.
//   - A manifest is written after its parts, and after the log has reached the newest version of its base. Pruning deletes the
//     manifest before the parts.
//   - No name is written with two different contents, and the log and the bases change only the node's own lineage.
//   - Pruning never deletes the markers and keyrings that make a replaced primary stop, nor transactions that a takeover has
//     discarded and that no client has applied again.
//
// All mutexes are leaves. The semaphores session.reconciling and, inside it, keyring.loading are held during
// calls of the store and the key provider.
package archiver
