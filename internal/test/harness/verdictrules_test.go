package harness

import (
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// The rules of the checker of verdicts.
const (
	ruleReady    = "a node is ready if and only if it serves"
	ruleStatus   = "status fails everywhere if a node cannot serve"
	ruleNamed    = "the diagnosis names the faulty node first"
	ruleBlame    = "no healthy node is blamed"
	ruleAdvice   = "advice makes nothing worse"
	ruleApproval = "an approved stop, drain or leave is safe"
	ruleQuiet    = "a healthy cluster reports nothing"
)

// recoveryAttempts is how often shards are tried after an action, which gives them half a minute.
const recoveryAttempts = 8

// eachRunning calls fn for all running nodes at once, so that it sees one state of the cluster.
func (v *verdicts) eachRunning(fn func(at int)) {
	var all sync.WaitGroup
	for _, at := range v.running() {
		all.Go(func() { fn(at) })
	}
	all.Wait()
}

// failing returns the members that are down, or on which all calls have failed for failingTime.
func (v *verdicts) failing() (nodes []int) {
	for at := range v.cfg.Nodes {
		if v.up(at) == nil || time.Since(v.calls.of(at).succeeded) >= failingTime {
			nodes = append(nodes, at)
		}
	}
	return nodes
}

func (v *verdicts) checkReadiness() {
	failing := v.failing()
	v.eachRunning(func(at int) {
		health, err := v.adviser(v.up(at)).Health(v.t.Context())
		ctx, cancel := context.WithTimeout(v.t.Context(), verdictCallTimeout)
		defer cancel()
		notReady := v.up(at).Ready(ctx)
		serves := time.Since(v.calls.of(at).readFailed) >= failingTime/2
		switch {
		case err != nil:
			v.violate(ruleReady, "node-%d has no health: %v", at, err)
		case slices.Contains(failing, at) && (health.Reads || notReady == nil):
			v.violate(ruleReady, "all calls on node-%d fail, but its health is %+v and Ready returns %v", at, health, notReady)
		case serves && !health.Reads:
			v.violate(ruleReady, "node-%d serves all reads, but its health is %+v", at, health)
		}
	})
}

// statusPasses is the exit code of cachectl status.
func (v *verdicts) statusPasses(at int, diagnosis base.Diagnosis) bool {
	reports, err := v.up(at).Reports(v.t.Context(), 0, 0)
	shards, shardsErr := v.up(at).Shards(v.t.Context())
	down := slices.ContainsFunc(reports, func(r base.NodeReport) bool { return r.Error != "" })
	lacking := slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return s.Leader == "" || s.Missing > 0 })
	return err == nil && shardsErr == nil && diagnosis.OK && !down && !lacking
}

var nodeName = regexp.MustCompile(`node-\d+`)

func (v *verdicts) indexOf(name string) int {
	return slices.IndexFunc(v.peers, func(p peer) bool { return p.Node == name })
}

// namedIn returns the nodes that some text mentions.
func (v *verdicts) namedIn(text string) (nodes []int) {
	for _, name := range nodeName.FindAllString(text, -1) {
		nodes = append(nodes, v.indexOf(name))
	}
	return nodes
}

func (v *verdicts) checkDiagnoses() {
	failing := v.failing()
	// A healthy node also fails if the faulty ones take the quorum. Then any of those may come first.
	culprits := failing
	if slices.ContainsFunc(failing, func(at int) bool { return !v.faulty[at] }) || len(failing) > 1 {
		culprits = slices.DeleteFunc(slices.Collect(maps.Keys(v.faulty)), func(at int) bool { return !v.faulty[at] })
	}
	v.eachRunning(func(at int) {
		d, err := v.adviser(v.up(at)).Diagnose(v.t.Context())
		if err != nil {
			v.violate(ruleNamed, "node-%d has no diagnosis: %v", at, err)
			return
		}
		v.t.Logf("diagnosis on node-%d, while %v cannot serve: %s", at, failing, listProblems(d))
		for _, p := range d.Problems {
			v.checkProblem(at, p)
		}
		if len(failing) == 0 {
			return
		}
		if v.statusPasses(at, d) {
			v.violate(ruleStatus, "%v cannot serve, but status passes on node-%d", failing, at)
		}
		isCulprit := func(at int) bool { return slices.Contains(culprits, at) }
		if len(d.Problems) == 0 || !slices.ContainsFunc(v.namedIn(d.Problems[0].Node+" "+d.Problems[0].Message), isCulprit) {
			v.violate(ruleNamed, "%v cannot serve, but node-%d says: %s", failing, at, listProblems(d))
			return
		}
		if cause := v.injected[0].cause; len(v.injected) == 1 && !strings.Contains(d.Problems[0].Message+d.Problems[0].Do, cause) {
			v.violate(ruleNamed, "node-%d does not mention %q first: %s", at, cause, listProblems(d))
		}
	})
}

func listProblems(d base.Diagnosis) string {
	var list strings.Builder
	for _, p := range d.Problems {
		fmt.Fprintf(&list, "\n\t%s (%s): %s\n\t\tfix: %s", p.Name, p.Node, p.Message, p.Do)
	}
	return list.String()
}

func (v *verdicts) has(fault string) bool {
	return slices.ContainsFunc(v.injected, func(i injection) bool { return i.name == fault })
}

// checkProblem looks for claims and remedies that the injected faults do not justify.
func (v *verdicts) checkProblem(asked int, p base.Problem) {
	if p.Name == "node_silent" && !v.faulty[v.indexOf(p.Node)] {
		v.violate(ruleBlame, "node-%d says: %s", asked, p.Message)
	}
	stopped := v.cfg.Nodes - len(v.running())
	for remedy, justified := range map[string]bool{
		"--recover":   stopped > 0,
		"delete data": v.has("full disk"),
		"renew":       v.has("bad certificate"),
	} {
		if strings.Contains(p.Do, remedy) && !justified {
			v.violate(ruleAdvice, "node-%d advises: %s", asked, p.Do)
		}
	}
}

func (v *verdicts) checkAlerts() {
	for _, at := range v.running() {
		alerts, _ := v.up(at).Alerts(v.t.Context()) // a running node has them
		for _, a := range alerts {
			if silent, found := strings.CutPrefix(a.Name, "node_silent:"); found && !v.faulty[v.indexOf(silent)] {
				v.violate(ruleBlame, "node-%d raises %s", at, a.Name)
			}
		}
	}
}

// checkRecovery repairs the network link by link, as it returns in practice. The node that was cut off must become ready, and
// must not have blamed the others at any time.
func (v *verdicts) checkRecovery() {
	at := v.injected[0].at
	v.Net.SetDialFault(v.Address(at), v.Address((at+1)%v.cfg.Nodes), unaffected)
	time.Sleep(3 * time.Second)
	v.Net.Heal()
	time.Sleep(recoveryTime)
	if health, err := v.adviser(v.up(at)).Health(v.t.Context()); err != nil || !health.Reads {
		v.violate(ruleReady, "%v after the repair, the health of node-%d is %+v, %v", recoveryTime, at, health, err)
	}
	time.Sleep(failingTime)
	for _, complaint := range v.takeComplaints() {
		if blamed := silentAlert.FindStringSubmatch(complaint); blamed != nil && !v.faulty[v.indexOf(blamed[1])] {
			v.violate(ruleBlame, "%s", complaint)
		}
	}
}

// recoveryTime is how soon a node must be ready after a repair.
const recoveryTime = 5 * time.Second

var silentAlert = regexp.MustCompile(`raised node_silent:(node-\d+)`)

func (v *verdicts) takeComplaints() []string {
	v.mu.Lock()
	defer v.mu.Unlock()
	complaints := v.complaints
	v.complaints = nil
	return complaints
}

// checkQuiet is for a cluster that has had no fault.
func (v *verdicts) checkQuiet() {
	v.eachRunning(func(at int) {
		if health, err := v.adviser(v.up(at)).Health(v.t.Context()); err != nil || !health.OK {
			v.violate(ruleReady, "the health of node-%d is %+v, %v", at, health, err)
		}
		if d, err := v.adviser(v.up(at)).Diagnose(v.t.Context()); err != nil || len(d.Problems) > 0 || !v.statusPasses(at, d) {
			v.violate(ruleQuiet, "node-%d: %v %s", at, err, listProblems(d))
		}
	})
	for _, complaint := range v.takeComplaints() {
		v.violate(ruleQuiet, "%s", complaint)
	}
}

// restartAdvice matches advice to stop nodes, or the node that the problem is about.
var restartAdvice = regexp.MustCompile(`(?i)\b(?:restart|stop) (the node|the unreachable nodes|node-\d+(?:(?:,| or| and) node-\d+)*)`)

// followAdvice stops each running node that a diagnosis says to restart, and checks that no shard suffers.
func (v *verdicts) followAdvice() {
	advised := map[int]string{}
	for _, at := range v.running() {
		d, _ := v.adviser(v.up(at)).Diagnose(v.t.Context()) // checkDiagnoses reports the error
		for _, p := range d.Problems {
			for _, match := range restartAdvice.FindAllStringSubmatch(strings.ReplaceAll(p.Do, "do not stop", ""), -1) {
				for _, target := range v.namedIn(strings.Replace(match[1], "the node", p.Node, 1)) {
					advised[target] = p.Do
				}
			}
		}
	}
	for _, target := range slices.Sorted(maps.Keys(advised)) {
		if v.up(target) == nil {
			continue
		}
		before := v.writableShards(2)
		v.stopFor(target)
		if after := v.writableShards(recoveryAttempts); !containsAll(after, before) {
			v.violate(ruleAdvice, "shards %v took writes, and only %v do after %q", before, after, advised[target])
		}
		v.startAgain(target, ruleAdvice)
	}
}

func containsAll(set, subset map[int]bool) bool {
	for id := range subset {
		if !set[id] {
			return false
		}
	}
	return true
}

// stopFor stops a node for a restart. A hung disk ends with the process, since the test must not leak goroutines.
func (v *verdicts) stopFor(at int) {
	v.members[at].hang.End()
	v.Stop(at)
}

func (v *verdicts) startAgain(at int, rule string) {
	ctx, cancel := context.WithTimeout(v.t.Context(), time.Minute)
	defer cancel()
	if err := v.open(ctx, at); err != nil {
		v.violate(rule, "node-%d does not start again: %v", at, err)
	}
}

// restartIfApproved restarts the first of some nodes whose stop any node approves.
func (v *verdicts) restartIfApproved(candidates ...int) {
	for _, target := range candidates {
		for _, asked := range v.running() {
			check, err := v.adviser(v.up(asked)).CanStop(v.t.Context(), v.peers[target].Node)
			if err != nil || !check.OK {
				v.t.Logf("node-%d refuses to stop node-%d: %s %v", asked, target, check.Reason, err)
				continue
			}
			v.stopFor(target)
			if writable := v.writableShards(recoveryAttempts); len(writable) < v.cfg.Shards {
				v.violate(ruleApproval, "node-%d approved the stop of node-%d, after which only shards %v take writes", asked, target, writable)
			}
			v.startAgain(target, ruleApproval)
			return
		}
	}
}

// startSpares adds the spare nodes, as far as the cluster can take them in.
func (v *verdicts) startSpares() {
	for at := v.cfg.Nodes; at < v.Nodes(); at++ {
		v.members[at].later = true
		ctx, cancel := context.WithTimeout(v.t.Context(), failingTime)
		if err := v.open(ctx, at); err != nil {
			v.t.Logf("node-%d cannot join: %v", at, err)
		}
		cancel()
	}
}

// retire drains a node or has it leave. If that succeeds, the node is stopped, and no shard may be worse off.
func (v *verdicts) retire(at int, leave bool) {
	before, replicas := v.writableShards(2), v.runningReplicas(at)
	ctx, cancel := context.WithTimeout(v.t.Context(), time.Minute)
	defer cancel()
	var err error
	if leave {
		err = v.up(at).Leave(ctx)
	} else {
		err = v.up(at).Drain(ctx, v.peers[at].Node, false, func(base.Progress) {})
	}
	if err != nil {
		v.t.Logf("node-%d stays: %v", at, err)
	} else {
		v.stopFor(at)
	}
	if after := v.writableShards(recoveryAttempts); !containsAll(after, before) {
		v.violate(ruleApproval, "shards %v took writes, and only %v do after the drain of node-%d: %v", before, after, at, err)
	}
	if err != nil {
		return
	}
	for id, nodes := range v.runningReplicas(v.running()...) {
		if slices.Contains(replicas[id], at) && len(nodes) < 3 {
			v.violate(ruleApproval, "node-%d was drained, and shard %d is left on the running nodes %v", at, id, nodes)
		}
	}
}

// runningReplicas returns the running nodes with a replica of each shard, as the first of some nodes sees them that knows all leaders.
func (v *verdicts) runningReplicas(asked ...int) map[int][]int {
	replicas := map[int][]int{}
	for _, at := range asked {
		shards, err := v.up(at).Shards(v.t.Context())
		if err != nil || slices.ContainsFunc(shards, func(s base.ShardInfo) bool { return s.Leader == "" }) {
			continue
		}
		for _, s := range shards {
			replicas[s.Shard] = slices.DeleteFunc(v.namedIn(strings.Join(s.Replicas, " ")), func(at int) bool { return v.up(at) == nil })
		}
		break
	}
	return replicas
}
