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

// question is a request that a node sends to all others, as JSON. By default the response is an answer with the node's report, which
// includes up to Hot hot keys and Slow slow operations. BackupKey asks for the node's public backup key instead.
type question struct {
	Hot       int  `json:"hot"`
	Slow      int  `json:"slow"`
	BackupKey bool `json:"backup_key,omitempty"`
	// Events is the number of events to report. Older versions report none.
	Events int `json:"events,omitempty"`
	// RangeKeys asks to include the keys in range deletion events. Older versions never set it, and must not get the keys, because
	// they would show them to any caller.
	RangeKeys bool `json:"range_keys,omitempty"`
	// LostBackup is the directory of a removed or corrupt backup, which the node must stop counting. Older versions ignore it.
	LostBackup string `json:"lost_backup,omitempty"`
	// Scheduled makes a node without a backup schedule report no backup, because such a node counts every backup, even an unverified
	// one. Older versions ignore it.
	Scheduled bool `json:"scheduled,omitempty"`
	// Prove makes a standby's node check that the site could take over. Older versions ignore it.
	Prove bool `json:"prove,omitempty"`
	// Dial makes the node test its links by opening new connections to its peers. Older versions ignore it.
	Dial bool `json:"dial,omitempty"`
	// Preflight is the ID of a node that must check whether it could start again. Older versions ignore it.
	Preflight string `json:"preflight,omitempty"`
	// Archive asks for an archiveAnswer. Older versions respond with a report.
	Archive        bool           `json:"archive,omitempty"`
	ArchiveRequest archiveRequest `json:"archive_request,omitzero"`

	everyone bool // also ask the nodes without replicas
}

// Reports returns the report of every node in the cluster.
func (n *Node) Reports(ctx context.Context, hot, slow int) ([]base.NodeReport, error) {
	return inspect(ctx, n, "reports", func() ([]base.NodeReport, error) {
		reports, _ := n.reports(ctx, question{Hot: hot, Slow: slow, everyone: true})
		return reports, nil
	})
}

// reports is like collect, but omits the hot keys and slow operations that the caller may not see.
func (n *Node) reports(ctx context.Context, q question) ([]base.NodeReport, map[string]diagnosis.Evidence) {
	asked := q
	if n.who != nil { // ask for all entries, so that enough remain after filtering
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

// askAll returns the reports of all nodes. A standalone node returns only its own.
func (n *Node) askAll(ctx context.Context, q question) []base.NodeReport {
	reports, _ := n.collect(ctx, q)
	return reports
}

// collect is like askAll, but also returns each node's evidence for a diagnosis, by node ID.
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
	core := &Node{core: n.core} // report with all permissions: the asking node filters for its caller
	var a answer
	var tests sync.WaitGroup
	if q.Dial && !n.cfg.noReplicas() { // the links of a node without replicas say nothing about those between members
		tests.Go(func() { a.Evidence.Links = n.member.cluster.DialPeers() })
	}
	if q.Preflight == n.id {
		tests.Go(func() { a.Evidence.CannotRestart = n.whyNoRestart(ctx) })
	}
	a.NodeReport = core.report(ctx, q)
	a.Evidence.CutOffFor = n.host.PartitionedFor()
	tests.Wait()
	return json.Marshal(a)
}

// report returns this node's report on itself.
func (n *Node) report(ctx context.Context, q question) base.NodeReport {
	if q.Prove {
		n.recheckStandby(ctx)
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
		r.CertificateEnds = n.credentials.Expiry(n.cfg.Clock())
	}
	return r
}

// ReadBuildInfo describes the running binary, and the format in which it creates data directories by default.
func ReadBuildInfo() base.BuildInfo {
	b := base.ReadBuildInfo()
	b.DataFormat = storage.DefaultFormat
	return b
}

// diagnosedKeys is how many of each node's most accessed keys a diagnosis examines. Fewer keys than this can qualify as hot at once.
const diagnosedKeys = 10

// Diagnose collects the state of all nodes, and returns the problems that it finds.
func (n *Node) Diagnose(ctx context.Context) (base.Diagnosis, error) {
	return inspect(ctx, n, "diagnose", func() (base.Diagnosis, error) {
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
	return inspect(ctx, n, "settings", func() (base.ClusterSettings, error) {
		if n.member == nil {
			return base.ClusterSettings{ReplicationFactor: 1, Shards: n.host.NumShards()}, nil
		}
		return n.member.cluster.Settings(ctx)
	})
}

// PlanDrain returns what a drain of a node would move.
func (n *Node) PlanDrain(ctx context.Context, node string) (base.DrainPlan, error) {
	return inspect(ctx, n, "plandrain", func() (base.DrainPlan, error) {
		if n.member == nil {
			return base.DrainPlan{}, errStandalone()
		}
		return n.member.cluster.PlanDrain(ctx, node)
	})
}

// Repairs returns the pending replica moves, and the latest repair steps of all nodes.
func (n *Node) Repairs(ctx context.Context) (base.Repairs, error) {
	return inspect(ctx, n, "repairs", func() (base.Repairs, error) {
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

func errStandalone() error { return fmt.Errorf("%w: this node has no peers", base.ErrInvalid) }

// Shortcuts returns how often this node's transactions used optional fast paths.
func (n *Node) Shortcuts() replication.Shortcuts { return n.host.Shortcuts() }
