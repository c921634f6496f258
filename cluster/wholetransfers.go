package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/distributedcache/cache/cluster/internal/peer"
	"github.com/distributedcache/cache/cluster/internal/placement"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
	"github.com/distributedcache/cache/replication"
)

// fallbackTime is how long after the last failing transfer of a whole group large groups are split before they are transferred.
const fallbackTime = time.Hour

// transferReport is a node's response to methodTransfers.
//
//	version  1 byte, transferReportVersion
//	free     8 bytes
//	failing  a count, then for each a group as a uvarint and a replica in 8 bytes
type transferReport struct {
	Free    int64                      // disk space above the reserve; may be negative
	Failing []replication.LocalReplica // replicas to which this node's snapshots are failing; see Host.FailingTransfers
}

const (
	transferReportVersion = 1
	// maxFailingTransfers bounds transferReport.Failing. It is far above the number of snapshots that a node sends at once.
	maxFailingTransfers = 1024
)

// Append appends the encoded report to buf.
func (t transferReport) Append(buf []byte) []byte {
	buf = wire.AppendUint64(append(buf, transferReportVersion), uint64(t.Free))
	failing := t.Failing[:min(len(t.Failing), maxFailingTransfers)]
	return wire.AppendList(buf, failing, func(buf []byte, r replication.LocalReplica) []byte {
		return wire.AppendUint64(wire.AppendUvarint(buf, uint64(r.Group)), r.Replica)
	})
}

// decodeTransferReport is the inverse of Append. Errors wrap wire.ErrMalformed.
func decodeTransferReport(buf []byte) (t transferReport, err error) {
	r := wire.NewReader(buf)
	if v := r.Byte(); v != transferReportVersion {
		r.Fail("transfer report version %d", v)
	}
	t.Free = int64(r.Uint64())
	t.Failing = wire.ReadList(r, maxFailingTransfers, 9, func(r *wire.Reader) replication.LocalReplica {
		return replication.LocalReplica{Group: base.GroupID(r.Number(uint64(base.LastGroup))), Replica: r.Uint64()}
	})
	return t, r.Close()
}

func (c *Cluster) handleTransfers(host *replication.Host) []byte {
	_, free := host.Store.Sizes()
	return transferReport{Free: free, Failing: host.FailingTransfers()}.Append(nil)
}

// plan returns the next steps. While large groups move, it first asks the nodes whether they can be transferred whole.
func (c *Cluster) plan(ctx context.Context, o *placement.Observation) placement.Plan {
	r := c.reconciler
	p := placement.Next(o, &r.failures, c.deadNodeGrace())
	if !o.MaySplitForTransfers() || !p.MovesReplicas() {
		return p
	}
	reports := peer.AskEach(ctx, rpcTimeout, c.Members(), func(ctx context.Context, node string) (transferReport, error) {
		if !o.Answered(node) {
			return transferReport{}, base.ErrUnavailable
		}
		response, err := c.call(ctx, node, methodTransfers, nil)
		if err != nil {
			return transferReport{}, err
		}
		return decodeTransferReport(response)
	})
	free := map[string]int64{}
	var failing []replication.LocalReplica
	for node, report := range reports {
		free[node] = report.Free
		failing = append(failing, report.Failing...)
	}
	c.noteFailingTransfers(o, &p, failing)
	if time.Since(r.failedWholeAt) < fallbackTime {
		o.Abandoned = r.abandoned
	} else if len(reports) == len(o.Answers) { // a node of an earlier release would not report a failing transfer
		o.Free = free
	}
	return placement.Next(o, &r.failures, c.deadNodeGrace())
}

// noteFailingTransfers starts or extends the period in which large groups are split before their transfer. It abandons the
// unfinished learners only at the start of that period, so that a group that cannot be split still gets its replica.
func (c *Cluster) noteFailingTransfers(o *placement.Observation, p *placement.Plan, failing []replication.LocalReplica) {
	r := c.reconciler
	learners := o.LargeLearners(p)
	if !slices.ContainsFunc(learners, func(l replication.LocalReplica) bool { return slices.Contains(failing, l) }) {
		return
	}
	if time.Since(r.failedWholeAt) >= fallbackTime {
		c.cfg.Logger.Warn("the transfer of a whole group is slow or keeps failing; starting over in pieces", "replicas", len(learners))
		r.abandoned = learners
	}
	r.failedWholeAt = time.Now()
}
