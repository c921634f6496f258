// Package diskfaults tests each place at which a node uses its disk.
//
// A scenario, such as a start after a power loss, first runs on a sound disk, which records the sites: the call stacks
// that lead to an operation of the file system. Then the scenario runs once for each site and each error that can occur
// there. Whatever fails:
//
//   - the process goes on, and no call hangs;
//   - an error is ErrUnavailable, ErrNoSpace or ErrIndeterminate, so no operator is told to give up a sound directory;
//   - no read returns a wrong answer, and a write that was called not applied is absent;
//   - on a disk that works again the node starts, and has all data, roles and tokens, also after a power loss;
//   - no file and no goroutine is left after Close or a failed Open.
//
// Among all tests some faults are drawn at random. These commands try all, and one by the name that a failure shows:
//
//	go test ./internal/diskfaults -timeout 0 -faults 0
//	go test ./internal/diskfaults -faults 0 -run 'TestFaults/start/EIO-5d41402a' -seed N
package diskfaults
