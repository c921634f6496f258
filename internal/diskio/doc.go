// Package diskio handles disk errors and file integrity for all stores of a node: the data, the Raft log and dragonboat's files.
// In this package, "engine" means a Pebble database, "log" its write-ahead log, and "table" or "data file" one of its sstables or
// blob files. A typed error wraps one of the sentinel errors of package base (see Typed).
//
//   - Guard retries operations that fail for a transient reason, and fences the store on any other failure. GuardFS applies it
//     to the file system of an engine, and EngineLog is that engine's logger. errors.go classifies operating system errors.
//   - Fence records that a store has failed permanently.
//   - OS returns the operating system's file system, with additions for Windows.
//   - DirLock locks a directory. dirs.go creates and replaces files and directories durably.
//   - CheckLogs and Seal detect corruption that the engine would mistake for a write torn by a crash.
//   - Scrubber checks the files of a running engine, repairs logs and the small files in SmallFileCache, and reports
//     other faults to Findings.
//   - Pacer throttles background work, and Syncs measures the latency of syncs.
//   - ZeroAhead makes the syncs of small log writes cheaper.
//   - Watchdog detects disk operations that hang.
package diskio
