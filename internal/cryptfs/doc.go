// Package cryptfs is the encryption at rest: a file system between a store and the disk
// that encrypts what is written, and the data keys of a data directory, in its file KEYS.
//
// # Invariants
//
//   - Each file says in its own header how to read it, and has a key of its own, derived
//     from a data key and a random salt. So files can be renamed, linked and copied, and no
//     list of them has to be kept.
//   - No data key is on the disk but wrapped by a Provider, who never hands out its key.
//   - Whatever is written anew gets a new salt: no two files share a keystream, nor do two
//     lives of a log that the engine reuses. What a caller overwrites in place is encrypted
//     with the same keystream twice; see Plain for the files of which that is not allowed.
//   - A damaged header is an error, never an empty or a senseless file: an engine takes
//     noise at the end of a log for its end. While a directory has files that are not encrypted,
//     one that begins with zeros counts as such a file.
//
// # Locks
//
// Only a rotation waits for the provider under a lock, Keys.rotating. A file is for one
// writer at a time, as those of the engine are, and for any number of readers.
//
// # What it does not do
//
// It hides contents and names of keys, not the names, sizes and times of files. It does not
// authenticate files: an attacker with write access to the disk can flip bits, or put back an
// older file. The checksums of the engine find accidents, not intent. Segments, for backups, are
// authenticated.
package cryptfs
