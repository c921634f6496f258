//go:build linux

package server

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// standIns take the place of the commands that need root or systemd. The test carries out each order for systemd, and answers with a line.
const standIns = `
useradd() { :; }
chown() { ls "${@:3}" >/dev/null; }
runuser() { "${@:4}"; }
hostname() { echo "$NODE"; }
systemctl() { echo "$*" >&3 && read -r; }
systemd-run() { systemctl run "$2" "${@:6}"; }
`

// The blocks of the section on systemd in examples/deploy/README.md, in their order.
const (
	makeKeys = iota
	installServer
	configureServer
	backUp
	restartServer
	quorumLoss
	restoreArchiveBlock
	restoreBackup
	usualSettings
)

// TestSystemdWorstDays runs the commands of examples/deploy/README.md. It installs three machines, restarts one, and
// recovers from quorum loss, and then from the loss of all data with the archive and with a full backup.
func TestSystemdWorstDays(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	all, blocks := newMachines(t), codeBlocks(t, "../../../examples/deploy/README.md", "sh")
	admin, _, _ := strings.Cut(blocks[backUp], "until ")
	all[0].shell(blocks[makeKeys])
	for _, m := range all {
		m.shell(blocks[installServer] + blocks[configureServer])
	}
	all[0].shell(admin + `
until cachectl status && cachectl put account-ann balance 100 && cachectl role teller --prefix account- --allow read; do sleep 1; done`)
	all[1].shell(admin + blocks[restartServer])
	all[0].shell(blocks[backUp] + `
until cachectl put account-ann balance 70 && cachectl can-stop node2; do sleep 1; done # so node3 has the write`)

	for _, day := range []struct {
		block   int
		first   *machine
		lost    []*machine
		balance string
	}{{quorumLoss, all[2], all[:2], "70"}, {restoreArchiveBlock, all[1], all, "70"}, {restoreBackup, all[0], all, "100"}} {
		commands := blocks[day.block]
		if day.block == restoreArchiveBlock { // the recovery has started a second lineage
			lineage := day.first.shell(admin + "until cachectl archive status >answers; do sleep 1; done; sed -n 's/^Lineage: *//p' answers")
			commands = strings.TrimSpace(commands) + " --restore-lineage " + lineage
		}
		for _, m := range day.lost {
			m.shell("systemctl stop cache && rm -r /var/lib/cache/data")
		}
		day.first.shell(commands)
		day.first.shell(admin + "until cachectl get account-ann balance; do sleep 1; done")
		for _, m := range all {
			if m != day.first {
				m.shell("systemctl start cache")
			}
		}
		day.first.shell(admin + "until cachectl status; do sleep 1; done\n" + blocks[usualSettings])
		for _, m := range all {
			got := m.shell(admin + "until { cachectl status && cachectl roles && cachectl get account-ann balance; } >answers; do sleep 1; done; cat answers")
			if words := strings.Fields(got); !slices.Contains(words, "teller") || words[len(words)-1] != day.balance {
				t.Fatalf("%s lacks the role, or the balance %s:\n%s", m.name, day.balance, got)
			}
		}
	}
}

// The backups that the service makes by itself have the roles, which the restore of the page asks for.
func TestSystemdSettings(t *testing.T) {
	file := configIn(t, strings.ReplaceAll(deployed(t, "config.yaml"), "@NODE@", "node2"))
	cfg := takes(t, "config.yaml", []string{"--config", file})
	if cfg.backupEvery == 0 || !cfg.backupRoles || cfg.advertise != "node2" || !cfg.auth || cfg.keyFile == "" {
		t.Errorf("%+v", cfg)
	}
}

// machine has its files below a directory of its own, and its ports on the loopback address.
type machine struct {
	*servers // its ports are those of three APIs, and then those for the cluster
	name     string
	root     string
	local    *strings.Replacer              // of the paths and addresses in commands and files
	units    map[string]*servertest.Process // that run, by their names

	waitsForClock bool // a time wait service is enabled
}

// newMachines returns three machines. Their commands begin in the directory of the servers, which has the files that the page names.
func newMachines(t *testing.T) (all []*machine) {
	t.Helper()
	s := newServers(t, 6)
	if err := os.Symlink(servertest.Binary(t, "cachectl"), filepath.Join(s.Dir, "cachectl")); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(s.Dir, "cache_server"), []byte("#!/bin/sh\nexec '"+s.Binary+"' \"$@\"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	archive := "file://" + filepath.Join(s.Dir, "bucket")
	if err := os.WriteFile(filepath.Join(s.Dir, "archive.env"), []byte(archiveEnv(t, archive)), 0o600); err != nil {
		t.Fatal(err)
	}
	api := func(i int) string { return strings.TrimPrefix(s.URL(i), "http://") }
	for i := range 3 {
		m := &machine{servers: s, name: fmt.Sprint("node", i+1), units: map[string]*servertest.Process{}}
		m.root = filepath.Join(s.Dir, m.name)
		m.local = strings.NewReplacer(
			"/etc/", m.root+"/etc/", "/var/lib/", m.root+"/var/lib/", "/usr/local/", m.root+"/usr/local/",
			"node1:8080", api(0), "node2:8080", api(1), "node3:8080", api(2), "$(hostname):8080", api(i), "9080", s.Port(3+i),
			documentedArchive, archive, "node1 node2 node3", "node1=127.0.0.1 node2=127.0.0.1 node3=127.0.0.1", " --default drain-delay=3s", "",
			"listen_address: 0.0.0.0", fmt.Sprint("listen_address: 127.0.0.1\n  request_timeout_ms: 20000\n  listen_port: ", s.Port(i)),
			`advertise: "@NODE@"`, fmt.Sprint("shard_count: 6\n  port: ", s.Port(3+i)), "\nbackup:\n", "\nmonitoring: {metrics_port: 0}\nbackup:\n",
		)
		m.shell("mkdir -p /etc/systemd/system /var/lib/cache")
		all = append(all, m)
	}
	return all
}

// shell runs commands, which have to succeed, and returns their output.
func (m *machine) shell(commands string) string {
	m.t.Helper()
	ctx, cancel := context.WithTimeout(m.t.Context(), testTimeout)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", standIns+m.local.Replace(commands))
	cmd.Dir, cmd.Stdout, cmd.Stderr = m.Dir, &stdout, &stderr
	cmd.Env = append(os.Environ(), "NODE="+m.name, "PATH="+m.root+"/usr/local/bin:"+m.Dir+":"+os.Getenv("PATH"))
	answers, err := cmd.StdinPipe()
	orders, theirs, pipeErr := os.Pipe()
	for _, name := range []string{"config.yaml", "cache.service"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(m.Dir, name), []byte(m.local.Replace(deployed(m.t, name))), 0o600))
	}
	if err := errors.Join(err, pipeErr); err != nil {
		m.t.Fatal(err)
	}
	defer orders.Close()
	cmd.ExtraFiles = []*os.File{theirs}
	if err := errors.Join(cmd.Start(), theirs.Close()); err != nil {
		m.t.Fatal(err)
	}
	for lines := bufio.NewScanner(orders); lines.Scan(); {
		m.systemd(lines.Text())
		_, _ = io.WriteString(answers, "done\n") // Wait says why the shell has ended
	}
	if err := cmd.Wait(); err != nil {
		m.t.Fatalf("%s: %v\n%s\n%s%s", m.name, err, commands, &stdout, &stderr)
	}
	return stdout.String()
}

// systemd does what systemctl or systemd-run was asked.
func (m *machine) systemd(order string) {
	m.t.Helper()
	switch words := strings.Fields(order); {
	case order == "daemon-reload":
	case order == "enable systemd-time-wait-sync":
		m.waitsForClock = true
	case order == "restart cache":
		m.stop("cache")
		m.systemd("start cache")
	case order == "enable --now cache" || order == "start cache":
		unit, err := os.ReadFile(m.root + "/etc/systemd/system/cache.service")
		if err != nil {
			m.t.Fatal(err)
		}
		if strings.Contains(string(unit), "time-sync.target") && !m.waitsForClock {
			m.t.Fatal("the unit is ordered after time-sync.target, but the page enables no service that delays that target")
		}
		_, rest, _ := strings.Cut(string(unit), "\nExecStart=")
		line, _, _ := strings.Cut(rest, "\n")
		_, rest, _ = strings.Cut(string(unit), "\nEnvironmentFile=-")
		envFile, _, _ := strings.Cut(rest, "\n")
		m.start("cache", envFile, strings.Fields(line))
	case words[0] == "run" && words[2] == "--property":
		m.start(words[1], strings.TrimPrefix(words[3], "EnvironmentFile="), words[4:])
	case words[0] == "run":
		m.start(words[1], os.DevNull, words[2:])
	case words[0] == "stop":
		m.stop(words[1])
	default:
		m.t.Fatalf("the test knows no systemctl %s", order)
	}
}

func (m *machine) start(unit, envFile string, command []string) {
	m.t.Helper()
	if len(m.units) > 0 || filepath.Base(command[0]) != "cache_server" {
		m.t.Fatalf("%s starts %q while %d servers run", m.name, command, len(m.units))
	}
	env, err := os.ReadFile(envFile)
	if err != nil {
		m.t.Fatal(err)
	}
	m.units[unit] = m.spawnWith(strings.Fields(string(env)), command[1:])
}

func (m *machine) stop(unit string) {
	if p, runs := m.units[unit]; runs {
		m.t.Log(m.name, unit, "ends with", p.Stop(syscall.SIGTERM), p.Log())
		delete(m.units, unit)
	}
}
