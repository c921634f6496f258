package kvfsm

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication/internal/logentry"
)

// TestScenarios runs the files in testdata/waiting against one shard and its leader. Each command takes 1 ms.
//
//	prepare NAME USE...   a step of a transaction on several groups
//	write NAME USE...     a command within one group
//	view NAME USE...      the locks of a View
//	claim NAME USE...     the locks of an Update that keeps failing
//	retry NAME [after=D]  repeats a command, optionally after a pause
//	abort NAME            releases its locks
//	sleep for=D
//
// A use is read, check, add or put with keys, as in put=(a,b), or one of these: "scan" reads all keys, "clear" deletes them, "batch" puts
// eight more keys, and "claimed=NAME" takes the place of a claim. Adds of a prepare are shared. The flag -rewrite updates the results.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/waiting", func(t *testing.T, path string) {
		testkit.Bubble(func(t *testing.T) {
			s := &scenarioRun{bench: newBench(t), commands: map[string]*logentry.Command{}, names: map[base.RequestID]string{}}
			s.log = &groupBench{t: t, store: s.store, g: s.m.GroupMachine}
			datadriven.RunTest(t, path, s.run)
		})(t)
	})
}

// scenarioRun is the state of one file.
type scenarioRun struct {
	*bench
	log      *groupBench // applies commands as log entries
	commands map[string]*logentry.Command
	names    map[base.RequestID]string
}

func (s *scenarioRun) run(t *testing.T, d *datadriven.TestData) string {
	var pause time.Duration
	_ = d.MaybeScanArgs(t, "after", &pause) || d.MaybeScanArgs(t, "for", &pause)
	time.Sleep(time.Millisecond + pause)
	name := d.CmdArgs[0].Key
	switch d.Cmd {
	case "sleep":
		return ""
	case "abort":
		s.do(logentry.StatusApplied, stepNow(logentry.StepAbort, s.commands[name].Step.Txn[0]))
		return ""
	case "retry":
	default:
		s.commands[name] = s.parse(t, d)
		s.names[s.commands[name].Step.Txn] = name
	}
	return s.propose(*stampedNow(s.commands[name]))
}

func (s *scenarioRun) parse(t *testing.T, d *datadriven.TestData) *logentry.Command {
	txn := byte(len(s.commands) + 1)
	var c *logentry.Command
	switch d.Cmd {
	case "prepare":
		c = concurrent(stepNow(logentry.StepPrepare, txn))
	case "write":
		c = concurrent(cmd(0))
	case "view":
		c = stepNow(logentry.StepLockReads, txn)
	case "claim":
		c = stepNow(logentry.StepPrepare, txn) // for its deadline
		c.Step.Kind = logentry.StepLockReads
	default:
		d.Fatalf(t, "unknown command %q", d.Cmd)
		return nil
	}
	for _, use := range d.CmdArgs[1:] {
		switch use.Key {
		case "scan":
			c.Ranges = []logentry.RangeRead{{Range: base.All()}}
		case "clear":
			c.Step.Kind, c.Range, c.Concurrent = logentry.StepDeleteRange, base.All(), false
		case "batch":
			c.Writes = append(c.Writes, batchWith()...)
		case "claimed":
			c.Claim = s.commands[use.Vals[0]].Step.Txn
		case "read", "check", "add", "put":
			for _, key := range use.Vals {
				addUse(c, use.Key, key)
			}
		default:
			d.Fatalf(t, "unknown use %q", use.Key)
		}
	}
	return c
}

func addUse(c *logentry.Command, use, key string) {
	switch {
	case use == "read":
		reading(c, key, 0)
	case use == "check":
		c.Writes = append(c.Writes, checkAbsent(key))
	case c.Step.Kind == logentry.StepLockReads:
		c.Writes = append(c.Writes, base.Write{Kind: base.WriteCheck, Key: base.K(key, "")})
	case use == "put":
		c.Writes = append(c.Writes, put(key, "1"))
	default:
		c.Writes = append(c.Writes, testkit.Add(key, 1))
		if c.Step.Kind == logentry.StepPrepare {
			c.Hot, c.Shared = true, append(c.Shared, logentry.SharedAdd{Key: base.K(key, "")})
		}
	}
}

// propose passes a command through the leader and the shard, and describes the result.
func (s *scenarioRun) propose(c logentry.Command) string {
	if s.givesWay(&c) {
		c.Step.Deadline = giveWayDeadline
		s.do(logentry.StatusExpired, &c)
		return "gives way"
	}
	res, err := s.log.apply(s.m.shard, c)
	if err != nil {
		return err.Error()
	}
	holder := s.names[res.Owner.Txn]
	switch {
	case res.Status == logentry.StatusApplied && c.Step.Deadline == 0:
		return "is applied"
	case res.Status == logentry.StatusApplied:
		return "gets its locks"
	case res.Status != logentry.StatusLocked:
		return fmt.Sprint("status ", res.Status)
	case c.Step.Deadline == 0:
		return "waits for " + holder
	case c.Step.Before(res.Owner):
		return "waits for the younger " + holder
	}
	return "restarts after the older " + holder
}
