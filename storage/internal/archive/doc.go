// Package archive reads and writes the directory of a backup: one file for each
// shard, one for the node's own entries, and a manifest that lists them all. It is
// unrelated to the archive of a continuous backup, which package archiver manages.
//
// The manifest is written last, so a directory without one is an unfinished backup.
// The manifest has its own checksum, and the size, SHA-256 and entry count of every
// file. Any changed byte, missing file or extra file is therefore detected, and
// reported by name. The checksums are not keyed: they detect corruption and careless
// edits, but not an attacker who recomputes them.
//
// A manifest may list only the standard file names, and all access goes through
// os.Root. So nothing outside the directory can be read or written, whatever the
// manifest contains and whatever symbolic links the directory has.
//
// The package does not interpret the contents of the files.
package archive
