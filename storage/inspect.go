package storage

import (
	"fmt"
	"path"
	"slices"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
	"github.com/distributedcache/cache/internal/diskio"
	"github.com/distributedcache/cache/storage/internal/archive"
)

// The names in a data directory.
const (
	identityFile = "IDENTITY"
	engineDir    = "data"
	filesDir     = "cluster" // the small files of the node

	raftDir, replicasDir        = "raft", "raft-replicas"
	membershipFile, catalogFile = "MEMBERSHIP", "CATALOG"
	// A node writes eventsFile only after its identity and, if it has joined a cluster, after its raft log.
	eventsFile = "EVENTS"
)

// maxNested limits how many entries nestedNode examines, because a wrong path could name any directory on the machine.
const maxNested = 64

// probe tests for files in a directory. It keeps the first disk error that prevented it from telling whether a file exists.
type probe struct {
	fsys vfs.FS
	dir  string
	err  error
}

func (p *probe) path(names ...string) string {
	return p.fsys.PathJoin(append([]string{p.dir}, names...)...)
}

func (p *probe) note(err error) {
	if p.err == nil && diskio.IsUnreadable(err) && !errno.Is(err, syscall.ENOTDIR) {
		p.err = diskio.Typed("data directory", err)
	}
}

func (p *probe) has(names ...string) bool {
	_, err := p.fsys.Stat(p.path(names...))
	p.note(err)
	return err == nil
}

// hasMatch reports whether a name in a subdirectory matches a pattern.
func (p *probe) hasMatch(dir, pattern string) bool {
	names, err := p.fsys.List(p.path(dir))
	p.note(err)
	return slices.ContainsFunc(names, func(name string) bool {
		matches, _ := path.Match(pattern, name) // the patterns are valid
		return matches
	})
}

func (p *probe) hasRaftLog() bool { return p.hasFileOrCopy(raftDir+"/log", "FORMAT") }

// hasRaft reports whether there is a Raft log, or a record that a replica had one. Empty directories do not count, because rsync
// creates them before it copies any file.
func (p *probe) hasRaft() bool {
	return p.hasRaftLog() || p.hasMatch(replicasDir+"/started", "shard-*")
}

// hasFileOrCopy reports whether a small file or its second copy is in a subdirectory.
func (p *probe) hasFileOrCopy(dir, name string) bool {
	return p.has(dir, name) || p.has(dir, name+diskio.CopySuffix)
}

// verdict returns err, the conclusion drawn from the tests. If a test failed with a disk error, it returns that error instead.
func (p *probe) verdict(err error) error {
	if p.err != nil {
		return p.err
	}
	return err
}

// isNode reports whether a directory is known to have an identity.
func isNode(fsys vfs.FS, dir string) bool {
	_, err := readIdentity(fsys, dir)
	return err == nil
}

// checkPath detects a wrong path. It returns ErrInvalid if dir has no identity and is a backup, or is one level above or below a
// data directory. A node would otherwise start empty there, and mix its files with the existing ones. checkPath writes nothing, and
// needs no lock.
func checkPath(fsys vfs.FS, dir string) error {
	p := probe{fsys: fsys, dir: dir}
	var err error
	switch parent := fsys.PathDir(dir); {
	case p.hasFileOrCopy("", identityFile):
	case p.has(archive.FileName(0)):
		err = fmt.Errorf("%w: %s is a backup, not a data directory: restore it into an empty directory", base.ErrInvalid, dir)
	case p.hasFileOrCopy(engineDir, identityFile):
		err = fmt.Errorf("%w: %s is not a data directory, but %s is: specify that one, or an empty directory", base.ErrInvalid, dir, p.path(engineDir))
	case slices.Contains([]string{engineDir, filesDir, raftDir, replicasDir}, fsys.PathBase(dir)) && isNode(fsys, parent):
		err = fmt.Errorf("%w: %s is inside the data directory %s: specify that one, or an empty directory outside it", base.ErrInvalid, dir, parent)
	}
	return p.verdict(err)
}

// checkComplete returns ErrCorrupt if a used directory has lost its identity or its Raft log. Without these, the node or its replicas
// would start as if they were new, and would drop their data and forget their votes.
func checkComplete(fsys vfs.FS, dir string) error {
	p := probe{fsys: fsys, dir: dir}
	var lost string
	switch hasRun := p.hasFileOrCopy(filesDir, eventsFile); {
	case !p.hasFileOrCopy("", identityFile):
		hasVotes := p.hasFileOrCopy(filesDir, membershipFile) && p.hasRaftLog() // a member that still has its votes can fetch its data again
		if p.hasMatch(engineDir, "*.sst") || (hasRun || p.hasRaft()) && !hasVotes {
			lost = identityFile
		}
	case hasRun && p.hasFileOrCopy(filesDir, catalogFile) && !p.hasRaft():
		id, err := readIdentity(fsys, dir)
		if p.note(err); id.ClusterID != "" { // a standalone node may have a catalog left from a failed join
			lost = "raft log"
		}
	}
	if lost == "" {
		return p.verdict(nil)
	}
	return p.verdict(fmt.Errorf("%w: %s has files of a node, but no %s; %s", base.ErrCorrupt, dir, lost, diskio.AdviceIncomplete))
}

// nestedNode returns a data directory directly below dir, or "" if there is none. cp -r puts a copy there if its target exists.
func nestedNode(fsys vfs.FS, dir string) string {
	names, _ := fsys.List(dir)
	for _, name := range names[:min(len(names), maxNested)] {
		if below := fsys.PathJoin(dir, name); !diskio.IsForeign(name) && isNode(fsys, below) {
			return below
		}
	}
	return ""
}
