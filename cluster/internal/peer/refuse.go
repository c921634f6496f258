package peer

import (
	"io"
	"net"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/wire"
)

const (
	// refusalTimeout bounds the wait for a refused client to read the reason.
	refusalTimeout = time.Second
	// refusedBytes is more than a client sends before it waits for settings.
	refusedBytes = 16 << 10
)

// Refuse sends the reason for which a client is not served on a new connection of Kind, in place of the settings.
func Refuse(conn net.Conn, reason error) {
	refusal := frame{kind: frameFailure, body: base.AppendError(nil, reason)}
	message := refusal.append(append(wire.BeginFrame(nil), messageVersion))
	if wire.FinishFrame(message, 0) != nil || conn.SetDeadline(time.Now().Add(refusalTimeout)) != nil {
		return
	}
	if _, err := conn.Write(message); err == nil {
		_, _ = io.CopyN(io.Discard, conn, refusedBytes) // closed with bytes unread, the connection would lose the message
	}
}
