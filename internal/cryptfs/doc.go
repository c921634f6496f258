// Package cryptfs implements encryption at rest. It provides an encrypting file system that sits between a store and the disk,
// and manages the data keys of a data directory, which are stored in its file KEYS.
//
// # Invariants
//
//   - Each file has a header that describes how to read it, and its own key, derived from a data key and a random salt. Files
//     can therefore be renamed, linked and copied, and no list of them is needed.
//   - Data keys are stored only in wrapped (encrypted) form. A Provider wraps them, and never reveals its master key.
//   - Every new file gets a new salt, as does a log each time the engine reuses it, so no two files share a keystream. Bytes
//     that a caller overwrites in place do reuse their keystream. See Plain for the files that are left unencrypted instead.
//   - A corrupt header causes an error. The file is never presented as empty or as garbage, because the engine would mistake
//     garbage in a log for the end of the log. As long as a directory contains unencrypted files, a file that starts with zeros
//     counts as unencrypted.
//
// # Locks
//
// Only a key rotation calls the provider while holding a lock, Keys.rotating. A file supports one writer at a time, which is how
// the engine uses it, and any number of readers.
//
// # Limitations
//
// Encryption hides the contents of files, including the cache's keys, but not the names, sizes and times of files. It does not
// authenticate files: an attacker with write access to the disk can flip bits, or put back an older file. The engine's checksums
// detect accidents, not tampering. Backups use a different format, which is authenticated (see segments.go).
package cryptfs
