package eviction

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// messageVersion is the first byte of a message.
	messageVersion = 1
	// repeatInterval is how often a report is sent although it has not changed.
	repeatInterval = 2 * time.Second
	// maxReportedBytes bounds a size in a report, so that the sum over all shards fits 63 bits.
	maxReportedBytes = 1 << 50
)

// report is the usage of a rule on a shard that the sender leads.
type report struct {
	prefix  string
	shard   base.ShardID
	pending int64
	samples []sample
}

// broadcast records the reports that were sent last, and when.
type broadcast struct {
	reports []byte
	at      time.Time
	// toReplicaless is when the nodes without replicas were last sent the reports. There may be many such nodes, so they get only one
	// message per repeatInterval.
	toReplicaless time.Time
}

// report sends the latest reads to the other nodes, and the usage of the shards that this node leads if it has changed.
func (e *Evictor) report(ctx context.Context, s *state, last *broadcast) {
	var reports []report
	for _, r := range s.rules {
		shards, _, _ := r.refresh()
		for i, u := range shards {
			if u.local {
				reports = append(reports, report{r.Prefix, base.ShardID(i), u.pending, u.samples})
			}
		}
	}
	encoded := encodeMessage(nil, reports)
	if len(reports) > 0 && time.Since(last.toReplicaless) >= repeatInterval {
		last.toReplicaless = time.Now()
		e.cfg.Cluster.TellReplicaless(ctx, encoded)
	}
	if !bytes.Equal(encoded, last.reports) || time.Since(last.at) >= repeatInterval {
		last.reports, last.at = encoded, time.Now()
	} else {
		reports = nil
	}
	e.mu.Lock()
	reads := e.outbox
	e.outbox = nil
	e.mu.Unlock()
	others := e.cfg.Cluster.OtherMembers()
	if others < 1 || len(reads)+len(reports) == 0 {
		return
	}
	if limit := 2 * readSlots / others; len(reads) > limit { // a node's traffic must not grow with the cluster
		rand.Shuffle(len(reads), func(i, j int) { reads[i], reads[j] = reads[j], reads[i] })
		reads = reads[:limit]
	}
	e.cfg.Cluster.BroadcastEviction(ctx, encodeMessage(reads, reports))
}

// Receive processes a message from the Evictor of another node. The error wraps base.ErrInvalid.
func (e *Evictor) Receive(message []byte) error {
	reads, reports, err := decodeMessage(message)
	s := e.state.Load()
	if err != nil || s == nil {
		return err
	}
	s.times.record(reads, s.now())
	for _, r := range s.rules {
		for _, in := range reports {
			if in.prefix != r.Prefix || int(in.shard) >= len(r.written) {
				continue
			}
			next := usage{samples: in.samples, pending: in.pending, received: time.Now()}
			for _, s := range in.samples {
				next.bytes = min(next.bytes+s.bytes, maxReportedBytes)
			}
			r.update(in.shard, func(u *usage) {
				if !u.local {
					*u = next
				}
			})
		}
		r.refresh()
	}
	return nil
}

// encodeMessage returns:
//
//	version u8
//	count, reads: hash u64
//	count, reports: prefix | shard uvarint | pending uvarint | count, samples: rank u64, bytes uvarint
func encodeMessage(reads []uint64, reports []report) []byte {
	buf := wire.AppendList([]byte{messageVersion}, reads, wire.AppendUint64)
	return wire.AppendList(buf, reports, func(buf []byte, r report) []byte {
		buf = wire.AppendUvarint(wire.AppendUvarint(wire.AppendString(buf, r.prefix), uint64(r.shard)), uint64(r.pending))
		return wire.AppendList(buf, r.samples, func(buf []byte, s sample) []byte {
			return wire.AppendUvarint(wire.AppendUint64(buf, s.rank), uint64(s.bytes))
		})
	})
}

func decodeMessage(message []byte) (reads []uint64, reports []report, err error) {
	r := wire.NewReader(message)
	if version := r.Byte(); version != messageVersion {
		r.Fail("version %d is not supported", version)
	}
	reads = wire.ReadList(r, readSlots, 8, (*wire.Reader).Uint64)
	reports = wire.ReadList(r, base.MaxEvictionRules*base.MaxShards, 4, func(r *wire.Reader) report {
		return report{
			prefix: r.String(base.MaxPrimaryBytes), shard: base.ShardID(r.Number(base.MaxShards - 1)), pending: int64(r.Number(maxReportedBytes)),
			samples: wire.ReadList(r, maxSamples, 9, func(r *wire.Reader) sample {
				return sample{r.Uint64(), int64(r.Number(maxReportedBytes))}
			}),
		}
	})
	if err := r.Close(); err != nil {
		return nil, nil, fmt.Errorf("%w: eviction message: %w", base.ErrInvalid, err)
	}
	return reads, reports, nil
}
