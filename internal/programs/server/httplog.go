package server

import (
	"context"
	"log/slog"
	"strings"
)

// quietProbes is the handler for the error log of net/http. It logs a connection that was closed during the TLS handshake
// at debug level, because that is what a TCP health check does.
type quietProbes struct{ slog.Handler }

// Handle implements slog.Handler. net/http reports these errors only as text.
func (h quietProbes) Handle(ctx context.Context, r slog.Record) error {
	closed := strings.HasSuffix(r.Message, ": EOF") || strings.HasSuffix(r.Message, "connection reset by peer")
	if closed && strings.HasPrefix(r.Message, "http: TLS handshake error") {
		r.Level = slog.LevelDebug
	}
	if !h.Enabled(ctx, r.Level) {
		return nil
	}
	return h.Handler.Handle(ctx, r)
}
