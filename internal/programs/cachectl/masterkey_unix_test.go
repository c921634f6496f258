//go:build unix

package cachectl

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// A server moves from a key file to a command, rotates without a restart, and is restored with only the newest key.
func TestKeyCommand(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	store := func(keys string) {
		if err := os.WriteFile(in("vault"), []byte(keys), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var server *servertest.Process
	start := func(data string, flags ...string) {
		server = servertest.Standalone(t, servertest.Binary(t, "server"), dir, append(flags, "--data-dir", in(data), "--backup-root", in("backups"))...)
	}
	ctl := func(args ...string) result { return cachectl(t, append(args, "--server", server.API())...) }
	command := "--key-command=cat '" + in("vault") + "'"
	archive := "file://" + in("archive")
	older := strings.Repeat("f1", 32) + "\n"
	newer := strings.Repeat("f2", 32) + "\n"

	start("data", "--key-file", in("master.key"))
	ctl("put", "a", "b", "70").want(t, exitOK, "")
	server.Stop(os.Interrupt)

	store(older)
	start("data", command, "--key-file", in("master.key"))
	ctl("rotate-keys").want(t, exitOK, "the old key can be retired: "+in("master.key"))
	server.Stop(os.Interrupt)

	start("data", command, "--archive", archive)
	ctl("archive", "base").want(t, exitOK, "")
	ctl("backup", "monday", "--verify").want(t, exitOK, "verified")
	ctl("rotate-keys").want(t, exitNo, "unchanged")
	store("")
	ctl("rotate-keys").want(t, exitFailed, "printed nothing")
	ctl("get", "a", "b").want(t, exitOK, "70")
	store(newer + older)
	ctl("rotate-keys").want(t, exitOK, "the old key can be retired: sha256:")
	server.Stop(os.Interrupt)

	store(newer)
	cachectl(t, "check", in("data"), command).want(t, exitOK, "1 record")
	cachectl(t, "restore", archive, "--into", in("latest"), command).want(t, exitOK, "the same --key-command")
	cachectl(t, "check", in("latest"), command).want(t, exitOK, "1 record")
	cachectl(t, "restore", in("backups/monday"), "--into", in("monday"), command).want(t, exitFailed, "wrong key")
	store(newer + older)
	cachectl(t, "rekey", in("backups/monday"), command).want(t, exitOK, "only with the first key")
	store(newer)
	start("monday", command, "--restore", in("backups/monday"))
	ctl("get", "a", "b").want(t, exitOK, "70")
	server.Stop(os.Interrupt)
	cachectl(t, "check", in("monday")).want(t, exitFailed, "provide its master key")

	start("data", command, "--archive", archive)
	store(strings.Repeat("f3", 32)) // in place of the key, which the running server no longer needs
	ctl("rotate-keys").want(t, exitOK, "the old key can be retired")
	ctl("rotate-keys").want(t, exitNo, "unchanged")
	server.Stop(os.Interrupt)
	cachectl(t, "check", in("data"), command).want(t, exitOK, "1 record")
}
