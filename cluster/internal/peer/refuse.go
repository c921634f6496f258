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
	// refusedBytes bounds the input that Refuse discards. It is more than a client sends before it waits for the settings frame.
	refusedBytes = 16 << 10
)

// Refuse tells the client on a new connection of Kind why it is not served. The reason takes the place of the settings frame.
func Refuse(conn net.Conn, reason error) {
	refusal := frame{kind: frameFailure, body: base.AppendError(nil, reason)}
	message := refusal.append(append(wire.BeginFrame(nil), messageVersion))
	if wire.FinishFrame(message, 0) != nil || conn.SetDeadline(time.Now().Add(refusalTimeout)) != nil {
		return
	}
	if _, err := conn.Write(message); err == nil {
		_, _ = io.CopyN(io.Discard, conn, refusedBytes) // closing with unread input would reset the connection and lose the message
	}
}
