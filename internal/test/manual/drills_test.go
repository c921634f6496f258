//go:build unix

package manual

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/big"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/security"
)

// objective is a row of the table in docs/disaster-recovery.md: how long a procedure may take, and which
// acknowledged writes it may lose.
type objective struct {
	name  string
	limit time.Duration
	loses string // noLoss, or the page's description
}

const noLoss = "None"

// parseObjectives returns the rows "| [name](#anchor) | N s | loss |" by lowercase name, and the objective of
// a rolling upgrade, which is not a disaster and has no row.
func parseObjectives(text string) (map[string]objective, error) {
	all := map[string]objective{"rolling upgrade": {"Rolling upgrade", 90 * time.Second, noLoss}}
	for _, m := range regexp.MustCompile(`(?m)^\| \[([^]]+)\]\(#[^)]+\) \| (\d+) s \| ([^|]+) \|`).FindAllStringSubmatch(text, -1) {
		seconds, err := strconv.Atoi(m[2])
		if err != nil {
			return nil, err
		}
		all[strings.ToLower(m[1])] = objective{m[1], time.Duration(seconds) * time.Second, strings.TrimSpace(m[3])}
	}
	return all, nil
}

// disaster injects a failure into the practice cluster, whose files are in dir/node1 to dir/node3. It returns
// once the failure has taken effect.
type disaster func(dir string) error

// disasters are the failures that a page can request with <!-- ci: drill: name -->.
func disasters() map[string]disaster {
	return map[string]disaster{
		"full disk":           fullDisk,
		"expired certificate": expiredCertificate,
		"expired ca":          expiredCA,
		"lost master key":     lostKey,
		"rolling upgrade":     func(string) error { return nil }, // the page restarts all servers
		"quorum loss":         lostMajority,
		"loss of all nodes":   lostMachines,

		"loss of all nodes without an archive": lostMachines,
	}
}

// tmpfsMagic is the type of the file system that smallDisk mounts.
const tmpfsMagic = 0x01021994

// fullDisk has another program take all space at once.
func fullDisk(dir string) error {
	var small syscall.Statfs_t
	if err := syscall.Statfs(filepath.Join(dir, "node2"), &small); err != nil {
		return err
	}
	if small.Type != tmpfsMagic {
		return os.WriteFile(filepath.Join(dir, "node2", "core.4711"), nil, 0o600)
	}
	f, err := os.Create(filepath.Join(dir, "node2", "core.4711"))
	if err != nil {
		return err
	}
	defer f.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = f.Write(block)
	}
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	return awaitFull(dir, "127.0.0.1:8182")
}

// awaitFull waits until a server refuses a write for want of space.
func awaitFull(dir, server string) error {
	c, err := openClient(dir, server)
	if err != nil {
		return err
	}
	defer c.Close()
	for deadline := time.Now().Add(stopTimeout); time.Now().Before(deadline); time.Sleep(pauseBetweenWrites) {
		if _, err = c.Put(context.Background(), cache.K("disk-test", ""), nil); errors.Is(err, cache.ErrNoSpace) {
			return nil
		}
	}
	return fmt.Errorf("the disk of %s is full, and a write there ends with: %v", server, err)
}

// expiredCertificate has node2 restart with a certificate that has ended: connections that were made before it are
// still good.
func expiredCertificate(dir string) error {
	ca, err := security.OpenDevCA(filepath.Join(dir, "certs"))
	if err != nil {
		return err
	}
	ca.Lifetime = -time.Minute
	if _, err := ca.Issue("node2", "127.0.0.1"); err != nil {
		return err
	}
	if err := killServer(dir, 2); err != nil {
		return err
	}
	return refusedStart(dir, 2)
}

// expiredCA has all servers restart, as after a power failure, with a CA that has ended.
func expiredCA(dir string) error {
	certs := filepath.Join(dir, "certs")
	err := replaceCA(certs, -time.Minute)
	if err != nil {
		return err
	}
	ca, err := security.OpenDevCA(certs)
	if err != nil {
		return err
	}
	for n := 1; n <= 3; n++ {
		_, issued := ca.Issue(fmt.Sprint("node", n), "127.0.0.1")
		err = errors.Join(err, issued, killServer(dir, n))
	}
	for n := 1; n <= 3 && err == nil; n++ {
		err = refusedStart(dir, n)
	}
	return err
}

// refusedStart starts a server as the page does, and waits until it has ended for the want of a certificate.
func refusedStart(dir string, n int) error {
	start := exec.Command("./start", strconv.Itoa(n))
	start.Dir = dir
	if err := start.Run(); err != nil {
		return err
	}
	pid, err := serverPid(dir, n)
	if err != nil {
		return err
	}
	return awaitEnd(pid)
}

// replaceCA replaces the CA of a directory by another one for the same cluster, which ends after life.
func replaceCA(dir string, life time.Duration) error {
	old, err := os.ReadFile(filepath.Join(dir, "ca.pem"))
	if err != nil {
		return err
	}
	block, _ := pem.Decode(old)
	cert, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		return err
	}
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	next := &x509.Certificate{
		SerialNumber: big.NewInt(time.Now().UnixNano()),
		Subject:      pkix.Name{Organization: cert.Subject.Organization, CommonName: cert.Subject.CommonName + " 2"},
		NotBefore:    cert.NotBefore, NotAfter: time.Now().Add(life), KeyUsage: cert.KeyUsage,
		BasicConstraintsValid: true, IsCA: true, MaxPathLenZero: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, next, next, key.Public(), key)
	if err != nil {
		return err
	}
	pkcs8, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(dir, "ca.key"), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: pkcs8}), 0o600),
		os.WriteFile(filepath.Join(dir, "ca.pem"), pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o644))
}

// lostKey loses the key of node2 and ends its server, so that it needs the key.
func lostKey(dir string) error {
	return errors.Join(os.Remove(filepath.Join(dir, "node2", "master.key")), killServer(dir, 2))
}

// lostMajority loses the machines of node1 and node2 at once.
func lostMajority(dir string) error {
	return errors.Join(killServer(dir, 1), killServer(dir, 2), wipe(dir, 1), wipe(dir, 2))
}

// awaitCaughtUp waits until node n has applied all entries that another node has applied by now. The page bounds the loss to the
// last moments only for a node that is not behind, and a node that was just restarted may be.
func awaitCaughtUp(n, other int) error {
	want, err := appliedEntries(other)
	for deadline := time.Now().Add(stopTimeout); err == nil && time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		var has float64
		if has, err = appliedEntries(n); has >= want {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("node%d has not caught up with node%d", n, other), err)
}

// appliedEntries returns the highest index that node n has applied in any shard, by its metrics.
func appliedEntries(n int) (index float64, _ error) {
	res, err := (&http.Client{Timeout: stopTimeout}).Get(fmt.Sprintf("http://127.0.0.1:919%d/metrics", n))
	if err != nil {
		return 0, err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	series := regexp.MustCompile(`(?m)^cache_raft_applied_index\{.*\} (\S+)$`).FindAllSubmatch(text, -1)
	if len(series) == 0 {
		return 0, errors.Join(fmt.Errorf("node%d reports no applied index", n), err)
	}
	for _, m := range series {
		applied, parsed := strconv.ParseFloat(string(m[1]), 64)
		index, err = max(index, applied), errors.Join(err, parsed)
	}
	return index, err
}

// awaitArchived waits until the archive can restore everything up to a moment.
func (d *drill) awaitArchived(moment time.Time) error {
	var out []byte
	var err error
	for deadline := time.Now().Add(stopTimeout); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		var status cache.ArchiveStatus
		if out, err = d.runner.shell(". ./cluster.env; ./bin/cachectl archive status --json"); err == nil {
			err = json.Unmarshal(out, &status)
		}
		if err == nil && status.Time.After(moment) {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("the archive has not reached %v: %s", moment, out), err)
}

func lostMachines(dir string) error {
	return errors.Join(killServer(dir, 1), killServer(dir, 2), killServer(dir, 3), wipe(dir, 1), wipe(dir, 2), wipe(dir, 3))
}

// wipe removes all files of a machine.
func wipe(dir string, n int) error {
	entries, err := os.ReadDir(filepath.Join(dir, fmt.Sprint("node", n)))
	for _, e := range entries {
		err = errors.Join(err, os.RemoveAll(filepath.Join(dir, fmt.Sprint("node", n), e.Name())))
	}
	return err
}

// killServer ends the server of node n with SIGKILL.
func killServer(dir string, n int) error {
	pid, err := serverPid(dir, n)
	if err != nil {
		return err
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
		return err
	}
	return awaitEnd(pid)
}

// serverPid returns the process of the server of node n, as the page has written it down.
func serverPid(dir string, n int) (int, error) {
	text, err := os.ReadFile(filepath.Join(dir, fmt.Sprint("node", n), "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// awaitEnd waits until a process has ended.
func awaitEnd(pid int) error {
	for deadline := time.Now().Add(stopTimeout); time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		if errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			return nil
		}
		if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)); err == nil && strings.Contains(string(stat), ") Z ") {
			return nil // nobody has asked for its exit code yet
		}
	}
	return fmt.Errorf("process %d goes on", pid)
}

// drill runs the blocks of a page. From the first injected failure on, a witness writes continuously. Each
// procedure must meet its objective for recovery time and data loss.
type drill struct {
	runner  *runner
	goals   map[string]objective
	witness *witness
	unmount func()

	backedUp time.Time // before it, every acknowledged write is in the latest backup
}

// lastMoments is how far the replica of a node that others outvote may be behind.
const lastMoments = time.Second

func newDrill(r *runner, text string, blocks []block) (d *drill, err error) {
	d = &drill{runner: r, unmount: func() {}}
	if !slices.ContainsFunc(blocks, func(b block) bool { return b.drill != "" }) {
		return d, nil
	}
	if d.goals, err = parseObjectives(text); err != nil {
		return nil, err
	}
	d.unmount, err = smallDisk(r.dir)
	return d, err
}

// close ends the servers that the page has left running.
func (d *drill) close() (err error) {
	if d.witness != nil {
		d.witness.close()
	}
	for n := 1; n <= 4 && d.goals != nil; n++ { // docs/operations.md adds a fourth node
		if e := killServer(d.runner.dir, n); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	// docs/clustering.md deletes this directory after it has stopped its servers.
	_, _ = d.runner.shell("test ! -d demo || kill -9 $(cat demo/*.pid)")
	d.unmount()
	return err
}

func (d *drill) block(b block) error {
	if b.drill == "" {
		return d.runner.block(b)
	}
	goal, known := d.goals[strings.ToLower(b.drill)]
	strike := disasters()[strings.ToLower(b.drill)]
	if !known || strike == nil {
		return fmt.Errorf("the table of the page or the drill does not know the failure %q", b.drill)
	}
	if d.witness == nil {
		d.witness = newWitness(d.runner.dir)
		time.Sleep(time.Second) // some writes
	}
	if strings.EqualFold(b.drill, "quorum loss") {
		if err := awaitCaughtUp(3, 1); err != nil {
			return fmt.Errorf("%s: %w", goal.name, err)
		}
	}
	struck := time.Now()
	fromArchive := strings.HasSuffix(goal.loses, "archive")
	if fromArchive {
		if err := d.awaitArchived(struck); err != nil {
			return fmt.Errorf("%s: %w", goal.name, err)
		}
	}
	if err := strike(d.runner.dir); err != nil {
		return fmt.Errorf("%s: %w", goal.name, err)
	}
	began := time.Now()
	if err := d.runner.block(b); err != nil {
		return err
	}
	took := time.Since(began)
	if took > goal.limit {
		return fmt.Errorf("%s: restored after %v; the page says %v", goal.name, took, goal.limit)
	}
	keeps := began
	switch {
	case fromArchive:
		keeps = struck
	case strings.HasSuffix(goal.loses, "backup"):
		keeps = d.backedUp
	case goal.loses != noLoss:
		keeps = struck.Add(-lastMoments)
	}
	if strings.Contains(b.script, "cachectl backup") {
		d.backedUp = began
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := d.witness.check(ctx, keeps); err != nil {
		return fmt.Errorf("%s: %w", goal.name, err)
	}
	fmt.Printf("%s: restored after %v, %d acknowledged writes are there, longest time without one %v\n",
		goal.name, took.Round(time.Second), d.witness.count(), d.witness.pause().Round(100*time.Millisecond))
	return nil
}
