// Package faults meets the product with one fault at a time, at each place where the fault can occur.
//
// # The disk
//
// A scenario, such as a start after a power loss, first runs on a sound disk, which records the sites: the call stacks
// that lead to an operation of the file system. Then the scenario runs once for each site and each error that can occur
// there, and with a program that cancels its call or closes the node just then. Whatever fails:
//
//   - the process goes on, and no call hangs;
//   - an error is ErrUnavailable, ErrNoSpace, ErrIndeterminate or names the interrupt, so no operator is told to give up a sound directory;
//   - no read returns a wrong answer, and a write that was called not applied is absent;
//   - on a disk that works again the node starts, and has all data, roles and tokens, also after a power loss;
//   - no file and no goroutine is left after Close or a failed Open.
//
// Among all tests some faults are drawn at random. These commands try all, and one by the name that a failure shows:
//
//	go test ./internal/test/faults -run TestDisk -timeout 0 -faults 0
//	go test ./internal/test/faults -faults 0 -run 'TestDisk/start/EIO-5d41402a' -seed N
//
// # Calls on a cluster
//
// A call, such as a batch, a backup or a drain, runs on a cluster that is otherwise quiet: load would repair what a fault leaves behind.
// At a random moment of the call a mishap meets its node, another node or the network, or another operator gives an order. Then:
//
//   - the call returns with its context, and its error matches that of the context;
//   - its outcome and its message agree with its effect;
//   - it does not fail beside an order, unless it moves replicas or leaders too;
//   - it can be repeated, also while one other node or one link is still down, unless it moves replicas or leaders.
//
// Among all tests each call meets one mishap. This command tries each pair at ten moments:
//
//	go test ./internal/test/faults -run TestMishaps -timeout 0 -moments 10
//
// # An operator
//
// An operator adds, drains, stops and removes nodes, and changes settings and groups, in any sequence. The operator seldom waits for
// the end of an order, but obeys refusals and CanStop. Accidents, such as a power loss of all nodes, come between. Machines
// come back at other addresses, and their names follow late. Then:
//
//   - outside of accidents no write, scan or watch fails or stalls, and all give the acknowledged data;
//   - a drain ends, or says why it waits;
//   - a backup, and the disks at any moment, give all data back; of fewer disks Recover says if data are missing or torn;
//   - at the end the cluster comes to rest, the diagnosis finds no problem, and no node has data of shards that are elsewhere.
//
// Among all tests the operator looks after two clusters. This command takes a hundred:
//
//	go test ./internal/test/faults -run TestOperator -timeout 0 -shifts 100
//
// In TestCrowd four operators give orders at the same moment; -crowds is its number of clusters.
//
// # Lost files and keys
//
// Files are removed, cut or overwritten, and the master key is replaced. A running node has to repair or report that, and a start must not
// go on without acknowledged writes. A member that has lost whole parts of its directory must not vote as if it had never had them.
// Nodes whose volumes are set back to snapshots of different moments must not serve two histories.
//
// # A disk that hangs
//
// Simulated time allows one kind of hang only, see testdisk.HangKind; a few tests have the others in real time. This command
// has mishaps and accidents of all kinds:
//
//	make soak ONLY=campaign/hangs HOURS=0.2
package faults
