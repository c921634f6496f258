// Package faults injects one fault at a time, at each place where that fault can occur.
//
// # Disk errors
//
// A scenario, such as a start after a power loss, first runs on a healthy disk. That run records the call sites: the call stacks
// that lead to a file system operation. The scenario then runs once for each call site and each error that can occur there. It
// also runs with a caller that cancels its call, or closes the node, at that point. After any fault:
//
//   - the process keeps running, and no call hangs;
//   - an error is ErrUnavailable, ErrNoSpace or ErrIndeterminate, or reports the cancellation or close, so that no operator is
//     told to discard an intact directory;
//   - no read returns a wrong result, and a write that was reported as not applied is absent;
//   - once the disk works again, the node starts with all data, roles and tokens, even after a power loss;
//   - no open file and no goroutine remains after Close or a failed Open.
//
// By default, the test injects a random sample of the faults. The first command runs all of them, and the second runs one by the
// name in its failure message:
//
//	go test ./internal/test/faults -run TestDisk -timeout 0 -faults 0
//	go test ./internal/test/faults -faults 0 -run 'TestDisk/start/EIO-5d41402a' -seed N
//
// # Calls on a cluster
//
// A call, such as a batch, a backup or a drain, runs on an otherwise idle cluster, because load would repair what a fault leaves
// behind. At a random moment during the call, a mishap occurs: a fault of its node, another node or the network, or a concurrent
// administrative command. Then:
//
//   - the call returns when its context is done, and its error matches the context's error;
//   - its reported outcome and its message agree with its effect;
//   - a concurrent administrative command does not make it fail, unless the call also moves replicas or leaders;
//   - it can be retried, even while one other node or one link is still down, unless it moves replicas or leaders.
//
// By default, each call is tested with one mishap. This command tests every pair of call and mishap at ten moments:
//
//	go test ./internal/test/faults -run TestMishaps -timeout 0 -moments 10
//
// # An operator
//
// A simulated operator adds, drains, stops and removes nodes, and changes settings and Raft groups, in any order. The operator
// seldom waits for a command to finish, but respects refusals and CanStop. Accidents, such as a power loss of all nodes, occur in
// between. Machines return with new addresses, and their DNS records are updated late. Then:
//
//   - except during accidents, no write, scan or watch fails or stalls, and reads return the acknowledged data;
//   - a drain finishes, or reports why it is waiting;
//   - all data can be restored from a backup, or recovered from the disks as of any moment. With only some of the disks,
//     Recover reports whether data is missing or torn;
//   - in the end the cluster converges, Diagnose finds no problem, and no node keeps data of shards that have moved away.
//
// By default, the test runs two clusters. This command runs a hundred:
//
//	go test ./internal/test/faults -run TestOperator -timeout 0 -shifts 100
//
// In TestCrowd, four operators issue commands at the same moment. The flag -crowds sets its number of clusters.
//
// # Lost files and keys
//
// Files are removed, truncated or overwritten, and the master key is replaced. A running node must repair or report the damage,
// and a node must not start without its acknowledged writes. A member that has lost whole parts of its directory must not vote as
// if it had never had them. Nodes whose volumes are rolled back to snapshots of different moments must not serve two histories.
//
// # Hung disks
//
// Only one kind of hang works in simulated time (see testdisk.HangKind), so a few tests cover the others in real time. This
// command runs the mishaps and accidents with all kinds of hangs:
//
//	make soak ONLY=campaign/hangs HOURS=0.2
package faults
