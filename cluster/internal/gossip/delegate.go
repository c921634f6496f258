package gossip

import (
	"bytes"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/memberlist"
)

// delegate implements memberlist's callbacks. They must neither block nor call memberlist, because memberlist holds its locks
// during some of them.
type delegate struct{ g *Gossip }

// NodeMeta implements memberlist.Delegate.
func (d delegate) NodeMeta(int) []byte {
	g := d.g
	g.mu.Lock()
	defer g.mu.Unlock()
	a := announcement{
		cluster: clusterHash(g.cfg.ClusterID), id: g.cfg.NodeID,
		protocolMin: g.cfg.ProtocolMin, protocolMax: g.cfg.ProtocolMax, Meta: g.meta,
	}
	return a.append(nil)
}

// NotifyMsg implements memberlist.Delegate. This package sends no user messages.
func (d delegate) NotifyMsg([]byte) {}

// GetBroadcasts implements memberlist.Delegate.
func (d delegate) GetBroadcasts(int, int) [][]byte { return nil }

// LocalState implements memberlist.Delegate.
func (d delegate) LocalState(bool) []byte { return nil }

// MergeRemoteState implements memberlist.Delegate.
func (d delegate) MergeRemoteState([]byte, bool) {}

// NotifyJoin implements memberlist.EventDelegate.
func (d delegate) NotifyJoin(*memberlist.Node) { notify(d.g.events) }

// NotifyLeave implements memberlist.EventDelegate.
func (d delegate) NotifyLeave(*memberlist.Node) { notify(d.g.events) }

// NotifyUpdate implements memberlist.EventDelegate.
func (d delegate) NotifyUpdate(*memberlist.Node) { notify(d.g.events) }

// NotifyAlive implements memberlist.AliveDelegate. It rejects nodes with an incompatible protocol, even if another member
// announces them.
func (d delegate) NotifyAlive(n *memberlist.Node) error {
	a, err := decodeAnnouncement(n.Meta)
	if err != nil {
		return err
	}
	if a.protocolMin > d.g.cfg.ProtocolMax || a.protocolMax < d.g.cfg.ProtocolMin {
		return fmt.Errorf("it supports protocols %d to %d", a.protocolMin, a.protocolMax)
	}
	return nil
}

// AckPayload implements memberlist.PingDelegate.
func (d delegate) AckPayload() []byte { return appendClock(nil, d.g.cfg.Clock()) }

// NotifyPingComplete implements memberlist.PingDelegate.
func (d delegate) NotifyPingComplete(n *memberlist.Node, roundTrip time.Duration, payload []byte) {
	if from, ok := parseName(n.Name); ok {
		d.g.clocks.add(from.id, roundTrip, payload)
	}
}

// logWriter forwards memberlist's log at debug level, because the errors that memberlist logs are routine network events.
// It drops memberlist's own debug lines.
type logWriter struct {
	logger *slog.Logger
	closed atomic.Bool // silences memberlist's timers, which can fire after Close
}

// Write implements io.Writer. Each call is a line: "date time [LEVEL] memberlist: message".
func (w *logWriter) Write(line []byte) (int, error) {
	if _, text, found := bytes.Cut(line, []byte("] memberlist: ")); found && !bytes.Contains(line, []byte("[DEBUG]")) && !w.closed.Load() {
		w.logger.Debug("memberlist: " + string(bytes.TrimSpace(text)))
	}
	return len(line), nil
}
