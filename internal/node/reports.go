package node

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/node/internal/diagnosis"
	"github.com/distributedcache/cache/metrics"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/storage"
)

// question is what a node asks all others, as JSON: how many hot keys and slow operations they
// are to report, or for a backup key, or to forget a backup.
type question struct {
	Hot       int  `json:"hot"`
	Slow      int  `json:"slow"`
	BackupKey bool `json:"backup_key,omitempty"`
	// Events is how many events; older versions tell of none.
	Events int `json:"events,omitempty"`
	// RangeKeys asks for the keys of range deletions among the events. Older versions never ask: they would show them to any caller.
	RangeKeys bool `json:"range_keys,omitempty"`
	// LostBackup is the directory of a backup that was removed or found corrupt; older versions ignore it.
	LostBackup string `json:"lost_backup,omitempty"`
	// Scheduled has a node without a schedule tell of no backup, since it counts any; older versions ignore it.
	Scheduled bool `json:"scheduled,omitempty"`
	// Prove makes the node of a standby check that it could take over; older versions ignore it.
	Prove bool `json:"prove,omitempty"`
	// Dial makes the node open new connections to its peers; older versions ignore it.
	Dial bool `json:"dial,omitempty"`
	// Preflight is a node that is to check whether it would start again; older versions ignore it.
	Preflight string `json:"preflight,omitempty"`
	// Archive asks for an archiveAnswer; older versions respond with a report.
	Archive        bool           `json:"archive,omitempty"`
	ArchiveRequest archiveRequest `json:"archive_request,omitzero"`

	everyone bool // the nodes without replicas are asked too
}

// Reports has every node of the cluster report on itself.
func (n *Node) Reports(ctx context.Context, hot, slow int) ([]base.NodeReport, error) {
	return look(ctx, n, "reports", func() ([]base.NodeReport, error) {
		reports, _ := n.reports(ctx, question{Hot: hot, Slow: slow, everyone: true})
		return reports, nil
	})
}

// reports is collect with only those keys that the caller may see.
func (n *Node) reports(ctx context.Context, q question) ([]base.NodeReport, map[string]diagnosis.Evidence) {
	asked := q
	if n.who != nil { // what it may not read is left out here, so that there has to be more
		asked.Hot, asked.Slow = math.MaxInt, math.MaxInt
	}
	reports, evidence := n.collect(ctx, asked)
	for i := range reports {
		r := &reports[i]
		r.HotKeys = readable(n, q.Hot, firstOf(r.HotKeys), func(h base.HotKey) base.Key { return h.Key })
		r.SlowOps = readable(n, q.Slow, firstOf(r.SlowOps), func(o base.SlowOp) base.Key { return o.Key })
	}
	return reports, evidence
}

func firstOf[T any](list []T) func(int) []T {
	return func(k int) []T { return list[:min(k, len(list))] }
}

// answer is the response to a question.
type answer struct {
	base.NodeReport
	Evidence diagnosis.Evidence `json:"evidence,omitzero"`
}

// askAll asks all nodes, or this one if it has no peers.
func (n *Node) askAll(ctx context.Context, q question) []base.NodeReport {
	reports, _ := n.collect(ctx, q)
	return reports
}

// collect is askAll that also returns the evidence of each node.
func (n *Node) collect(ctx context.Context, q question) (reports []base.NodeReport, evidence map[string]diagnosis.Evidence) {
	if n.member == nil {
		return []base.NodeReport{n.report(ctx, q)}, nil
	}
	text, err := json.Marshal(q)
	if err != nil {
		return nil, nil // numbers and strings can always be encoded
	}
	evidence = map[string]diagnosis.Evidence{}
	ask := n.member.cluster.AskAll
	if q.everyone {
		ask = n.member.cluster.AskEveryone
	}
	for _, a := range ask(ctx, text) {
		var got answer
		err := a.Err
		if err == nil {
			err = json.Unmarshal(a.Body, &got)
		}
		if err != nil {
			got = answer{NodeReport: base.NodeReport{Error: err.Error()}}
		}
		got.Node, got.Addr, got.NoReplicas = a.Node, a.Addr, a.NoReplicas
		reports, evidence[a.Node] = append(reports, got.NodeReport), got.Evidence
	}
	return reports, evidence
}

// answerReport answers the question of another node.
func (n *Node) answerReport(ctx context.Context, text []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(text, &q); err != nil {
		return nil, fmt.Errorf("%w: report request: %w", base.ErrInvalid, err)
	}
	if q.BackupKey {
		return n.backupKeys.Answer()
	}
	if q.Archive {
		return json.Marshal(n.answerArchive(ctx, q.ArchiveRequest))
	}
	if q.LostBackup != "" {
		n.backups.Forget(q.LostBackup)
		return []byte("{}"), nil
	}
	core := &Node{core: n.core} // the one who asked knows what its caller may see
	var a answer
	var tests sync.WaitGroup
	if q.Dial && !n.cfg.noReplicas() { // its links say nothing about the members
		tests.Go(func() { a.Evidence.Links = n.member.cluster.DialPeers() })
	}
	if q.Preflight == n.id {
		tests.Go(func() { a.Evidence.CannotRestart = n.whyNoRestart(ctx) })
	}
	a.NodeReport = core.report(ctx, q)
	a.Evidence.CutOffFor = n.host.CutOffFor()
	tests.Wait()
	return json.Marshal(a)
}

// report is what this node says of itself.
func (n *Node) report(ctx context.Context, q question) base.NodeReport {
	if q.Prove {
		n.proveStandby(ctx)
	}
	r := base.NodeReport{
		Node: n.id, Build: n.buildInfo(), Health: n.health(ctx), Alerts: n.metrics.Alerts(), Stats: n.stats(),
		SlowOps: n.metrics.SlowOps(q.Slow), Applied: map[int]uint64{}, Events: n.journal.Last(q.Events),
	}
	if !q.RangeKeys {
		hideRanges(r.Events)
	}
	var measured metrics.Parts
	if n.measure(&measured); measured.SyncTail > n.cfg.Alerts.WithDefaults().SlowSyncs {
		r.SlowSync = measured.SyncTail
	}
	if q.Scheduled && n.cfg.Backup.Every == 0 {
		r.Stats.Backup = base.BackupStats{}
	}
	all := n.metrics.Hot(math.MaxInt)
	for _, k := range all {
		r.HotTotal += k.Count
	}
	r.HotKeys = all[:min(max(q.Hot, 0), len(all))]
	if n.member != nil {
		r.Repairs = n.member.cluster.RepairSteps()
		r.RegroupWaits, r.RegroupWaitsFor = n.member.cluster.RegroupWaits()
		r.Applied = n.host.Applied()
		r.CertificateEnds = n.credentials.End(n.cfg.Clock())
	}
	return r
}

// ReadBuildInfo says which program runs, and the format of the directories that it creates by default.
func ReadBuildInfo() base.BuildInfo {
	b := base.ReadBuildInfo()
	b.DataFormat = storage.DefaultFormat
	return b
}

// diagnosedKeys is how many hot keys of each node a diagnosis looks at: more than can be hot.
const diagnosedKeys = 10

// Diagnose says what is wrong with the cluster.
func (n *Node) Diagnose(ctx context.Context) (base.Diagnosis, error) {
	return look(ctx, n, "diagnose", func() (base.Diagnosis, error) {
		var (
			v           = diagnosis.View{Self: n.id}
			lists       sync.WaitGroup
			nodes, rest error
		)
		lists.Go(func() { v.Nodes, nodes = n.nodes(ctx) })
		lists.Go(func() { v.Shards, rest = n.shards(ctx) })
		lists.Go(func() { v.UnfinishedIndexes = n.unfinishedIndexes(ctx) })
		v.Reports, v.Evidence = n.reports(ctx, question{Hot: diagnosedKeys, Prove: true, Dial: true, everyone: true})
		lists.Wait()
		if err := errors.Join(nodes, rest); err != nil && (len(v.Reports) == 0 || ctx.Err() != nil) {
			return base.Diagnosis{}, cmp.Or(nodes, rest)
		}
		if n.member != nil {
			v.Expired = n.member.peers.Expired(n.cfg.Clock())
		}
		v.Standby = n.site.Status()
		return diagnosis.Of(v), nil
	})
}

// Settings returns the options that all nodes share.
func (n *Node) Settings(ctx context.Context) (base.ClusterSettings, error) {
	return look(ctx, n, "settings", func() (base.ClusterSettings, error) {
		if n.member == nil {
			return base.ClusterSettings{ReplicationFactor: 1, Shards: n.host.NumShards()}, nil
		}
		return n.member.cluster.Settings(ctx)
	})
}

// PlanDrain returns what a drain of a node would move.
func (n *Node) PlanDrain(ctx context.Context, node string) (base.DrainPlan, error) {
	return look(ctx, n, "plandrain", func() (base.DrainPlan, error) {
		if n.member == nil {
			return base.DrainPlan{}, errAlone()
		}
		return n.member.cluster.PlanDrain(ctx, node)
	})
}

// Repairs returns the moves that are left to do, and the latest steps of all nodes.
func (n *Node) Repairs(ctx context.Context) (base.Repairs, error) {
	return look(ctx, n, "repairs", func() (base.Repairs, error) {
		out := base.Repairs{Moves: []base.Move{}, Steps: []base.RepairStep{}}
		if n.member == nil {
			return out, nil
		}
		plan, err := n.member.cluster.Moves(ctx)
		if err != nil {
			out.Unknown = "this node cannot reach a quorum of the catalog, without which no replica moves: " + err.Error()
		}
		out.Moves = append(out.Moves, plan.Moves...)
		for _, r := range n.askAll(ctx, question{}) {
			out.Steps = append(out.Steps, r.Repairs...)
			out.Waits = cmp.Or(out.Waits, r.RegroupWaits)
		}
		slices.SortStableFunc(out.Steps, func(a, b base.RepairStep) int { return b.At.Compare(a.At) })
		out.Steps = out.Steps[:min(len(out.Steps), repairSteps)]
		return out, nil
	})
}

// repairSteps is how many steps Repairs returns at most.
const repairSteps = 100

func errAlone() error { return fmt.Errorf("%w: this node has no peers", base.ErrInvalid) }

// Shortcuts returns how often the transactions of this node took paths that only save work.
func (n *Node) Shortcuts() replication.Shortcuts { return n.host.Shortcuts() }
