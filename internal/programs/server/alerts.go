package server

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/apitls"
	"github.com/distributedcache/cache/internal/programs/server/webhook"
)

// alertSender returns the sender for --alert-webhook, or nil if none is configured.
func (c *config) alertSender(node string, log *slog.Logger) (*webhook.Sender, error) {
	if c.alertWebhook == "" {
		return nil, nil
	}
	secret, err := c.readAlertSecret()
	if err != nil {
		return nil, err
	}
	return webhook.NewSender(webhook.Receiver{URL: c.alertWebhook, Format: c.alertFormat, Cluster: c.alertCluster, Secret: secret}, node, log), nil
}

// readAlertSecret returns the secret of the receiver, or nil if there is none.
func (c *config) readAlertSecret() ([]byte, error) {
	if c.alertWebhook == "" || c.alertSecret == "" {
		return nil, nil
	}
	secret, err := os.ReadFile(c.alertSecret)
	if err != nil {
		return nil, fmt.Errorf("--alert-secret-file: %w", err)
	}
	if secret = bytes.TrimSpace(secret); len(secret) == 0 {
		return nil, fmt.Errorf("--alert-secret-file: %s is empty", c.alertSecret)
	}
	return secret, nil
}

// shareAlerts connects the sender of a cluster member to those of the other members.
func (s *server) shareAlerts(store *cache.Cache) {
	if s.alerting != nil && s.clusterAddr != "" {
		s.alerting.Join(store, fmt.Sprintf("%.8s", s.stored.ClusterID))
	}
}

// updateAlerts raises and resolves the alerts about what only the server knows.
func (s *server) updateAlerts() {
	alerts := s.identities.Alerts()
	if s.tls != nil {
		if cert, err := s.tls.GetCertificate(nil); err == nil {
			alerts["api_certificate_expires"] = apitls.ProblemWithin(cert, time.Now(), s.alerts.CertificateExpiry)
		}
	}
	if s.certificate != nil {
		alerts["api_certificate_unused"] = s.certificate.Unused()
	}
	alerts["connections_refused"] = s.refusals.alert()
	for name, message := range alerts {
		_ = s.setAlert(name, message) // the names are valid
	}
}

// alertTestJSON is the response to a test alert that the receiver accepted.
type alertTestJSON struct {
	OK       bool   `json:"ok"`
	Node     string `json:"node"`
	Format   string `json:"format"`
	Receiver string `json:"receiver"` // without its path, which may be a secret
}

// testAlert handles POST /api/monitoring/alerts/test.
func (s *server) testAlert(ctx context.Context, _ asked) (any, error) {
	if s.alerting == nil {
		return nil, httpErrorf(http.StatusConflict, "no_webhook", "no alert receiver is configured; start the server with --alert-webhook")
	}
	if err := s.alerting.Test(ctx); err != nil {
		return nil, httpErrorf(http.StatusBadGateway, "webhook_failed", "cannot deliver the test alert to %v (format %v): %v", s.alertWebhook, s.alertFormat, err)
	}
	return alertTestJSON{true, s.alerting.Node(), s.alertFormat.String(), s.alertWebhook.String()}, nil
}
