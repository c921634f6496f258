package loadgen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// quotaPeriod is how often each node gets its share of a CPU anew, minQuota the smallest share of it that Linux can tell apart.
const (
	quotaPeriod = 10 * time.Millisecond
	minQuota    = time.Millisecond
)

// quotas is a control group with one group for each node in it, which all have the same share of a CPU. Nil limits no process.
type quotas struct {
	dir   string
	share float64
	v2    bool
}

// newQuotas makes the group: with cgroup v2 if that works, else with v1 (cgroups(7)).
func newQuotas(share float64) (*quotas, error) {
	var faults []error
	for _, root := range []string{"/sys/fs/cgroup", "/sys/fs/cgroup/cpu"} {
		q := &quotas{filepath.Join(root, fmt.Sprintf("loadgen-%d", os.Getpid())), share, root == "/sys/fs/cgroup"}
		err := os.Mkdir(q.dir, 0o755)
		if err == nil && q.v2 { // the groups inside ours have quotas only then
			err = q.write("", "cgroup.subtree_control", "+cpu")
		}
		if err == nil {
			err = errors.Join(q.group("probe"), q.release())
		}
		if err == nil {
			return q, nil
		}
		faults = append(faults, err)
		_ = os.Remove(q.dir)
	}
	return nil, errors.Join(faults...)
}

// group makes the group of a node.
func (q *quotas) group(name string) error {
	if err := os.Mkdir(filepath.Join(q.dir, name), 0o755); err != nil {
		return err
	}
	period := quotaPeriod.Microseconds()
	quota := int64(q.share * float64(period))
	if q.v2 {
		return q.write(name, "cpu.max", fmt.Sprintf("%d %d", quota, period))
	}
	return errors.Join(
		q.write(name, "cpu.cfs_period_us", strconv.FormatInt(period, 10)),
		q.write(name, "cpu.cfs_quota_us", strconv.FormatInt(quota, 10)))
}

func (q *quotas) write(group, name, text string) error {
	// No O_CREATE: in a group without the controller the file does not exist.
	f, err := os.OpenFile(filepath.Join(q.dir, group, name), os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// assign puts the process of each node, with all its threads, into a group of its own.
func (q *quotas) assign(peers []*peer) error {
	if q == nil {
		return nil
	}
	for _, p := range peers {
		pid := strconv.Itoa(p.PID) // node IDs repeat among clusters
		if err := errors.Join(q.group(pid), q.write(pid, "cgroup.procs", pid)); err != nil {
			return err
		}
	}
	return nil
}

// removeTimeout is for processes that have ended and are still counted.
const removeTimeout = 5 * time.Second

// release removes the groups of all nodes, whose processes have ended.
func (q *quotas) release() (err error) {
	if q == nil {
		return nil
	}
	groups, _ := filepath.Glob(filepath.Join(q.dir, "*", "cgroup.procs")) // the pattern is valid
	deadline := time.Now().Add(removeTimeout)
	for _, procs := range groups {
		failed := os.Remove(filepath.Dir(procs))
		for ; failed != nil && time.Now().Before(deadline); failed = os.Remove(filepath.Dir(procs)) {
			time.Sleep(10 * time.Millisecond)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// close removes everything.
func (q *quotas) close() error { return errors.Join(q.release(), os.Remove(q.dir)) }
