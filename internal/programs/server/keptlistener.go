package server

import (
	"net"
	"sync/atomic"
	"time"
)

// keptListener is a listener that can outlive the http.Server that closes it. A server that reopens as the first node of a
// cluster keeps its ports that way: another server that starts meanwhile would take the default metrics port.
type keptListener struct {
	deadlineListener
	kept atomic.Bool
}

type deadlineListener interface {
	net.Listener
	SetDeadline(t time.Time) error
}

// Accept implements net.Listener.
func (l *keptListener) Accept() (net.Conn, error) {
	conn, err := l.deadlineListener.Accept()
	if err != nil && l.kept.Load() {
		return nil, net.ErrClosed
	}
	return conn, err
}

// Close only interrupts Accept while the listener is kept. New connections then wait in the system's backlog.
func (l *keptListener) Close() error {
	if l.kept.Load() {
		return l.SetDeadline(time.Unix(1, 0))
	}
	return l.deadlineListener.Close()
}

// keep decides whether the ports stay open when they are closed. Turning it off lets them accept again.
func (p ports) keep(on bool) {
	for _, l := range []net.Listener{p.rest, p.metrics} {
		if l, ok := l.(*keptListener); ok {
			l.kept.Store(on)
			_ = l.SetDeadline(time.Time{}) // fails only if it is closed
		}
	}
}
