package credentials

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache/internal/alerting"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/security"
)

const (
	alertCertificate = "certificate_expires"
	alertRenewal     = "certificate_unused"
)

// Watcher raises the alerts about the certificate of a node.
type Watcher struct {
	Source   *Source // nil without TLS
	Clock    base.Clock
	LeadTime time.Duration // how long before the expiry the alert is raised; see alerting.ExpiryMessage
	Alert    func(name, message string, active bool)

	expired atomic.Bool
}

// Expired reports whether the last call of Check found the certificate expired, so that other nodes refuse new connections from
// this node.
func (w *Watcher) Expired() bool { return w.expired.Load() }

// Check updates the alerts about certificates that will soon expire, and about renewed certificate files that cannot be used. It
// returns the problem with those files, which the caller must pass to the next call as failed. That alert needs two failures in a
// row, because files that are being replaced are briefly inconsistent.
func (w *Watcher) Check(failed error) error {
	message := ""
	cfg, err := w.Source.Current()
	if err != nil {
		message = "cannot load this node's certificate, so it cannot connect to other nodes: " + err.Error()
	} else {
		message = alerting.ExpiryMessage(security.Chain(cfg, w.Clock()), w.Clock(), w.LeadTime)
	}
	end := w.Source.Expiry(w.Clock())
	w.expired.Store(end != nil && w.Clock().After(*end))
	w.Alert(alertCertificate, message, message != "")
	if cfg == nil {
		return nil
	}
	unused := w.Source.RenewalError()
	if unused == nil || failed != nil {
		w.Alert(alertRenewal, fmt.Sprintf("cannot load the new certificate; this node keeps using the current one: %v", unused), unused != nil)
	}
	return unused
}
