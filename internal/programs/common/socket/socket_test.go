package socket

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
)

func TestMain(m *testing.M) { testkit.VerifyNoLeaks(m) }

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// connect returns an accepted connection and its plain peer.
func connect(t *testing.T) (*Conn, *net.TCPConn) {
	if !supported {
		t.Skip("connections are wrapped only on Linux")
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	defer l.Close()
	peer, err := net.Dial("tcp", l.Addr().String())
	noError(t, err)
	conn, err := Listener(l).Accept()
	noError(t, err)
	t.Cleanup(func() {
		_ = conn.Close()
		_ = peer.Close()
	})
	return conn.(*Conn), peer.(*net.TCPConn)
}

// moreThanBuffers exceeds what the kernel holds for a connection.
const moreThanBuffers = 64 << 20

func TestDataArrivesWholeInBothDirections(t *testing.T) {
	conn, peer := connect(t)
	sent, r := make([]byte, moreThanBuffers), testkit.Rand(t)
	for i := 0; i < len(sent); i += 101 {
		sent[i] = byte(r.Uint32())
	}
	blocked := make(chan struct{})
	conn.OnBlocked(sync.OnceFunc(func() { close(blocked) }))
	var running sync.WaitGroup
	defer running.Wait()
	running.Go(func() {
		<-blocked
		_, err := io.Copy(peer, peer)
		if err := errors.Join(err, peer.CloseWrite()); err != nil {
			t.Error(err)
		}
	})
	running.Go(func() {
		n, err := conn.Write(sent)
		if err := errors.Join(err, conn.CloseWrite()); err != nil || n != len(sent) {
			t.Errorf("wrote %d bytes: %v", n, err)
		}
	})
	echoed, err := io.ReadAll(conn)
	if err != nil || !bytes.Equal(echoed, sent) {
		t.Errorf("%d of %d bytes came back, or they differ: %v", len(echoed), len(sent), err)
	}
}

func TestDeadlinesEndCalls(t *testing.T) {
	conn, peer := connect(t)
	if n, err := conn.Read(nil); n != 0 || err != nil {
		t.Errorf("an empty read gave %d, %v", n, err)
	}
	noError(t, conn.SetReadDeadline(time.Now().Add(time.Millisecond)))
	var timeout net.Error
	_, err := conn.Read(make([]byte, 1))
	if isTimeout := errors.As(err, &timeout) && timeout.Timeout(); !isTimeout || !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Read: %v", err)
	}
	conn.OnBlocked(func() { _ = conn.SetWriteDeadline(time.Now()) })
	written, err := conn.Write(make([]byte, moreThanBuffers))
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("Write: %v", err)
	}
	noError(t, conn.CloseWrite())
	if arrived, err := io.Copy(io.Discard, peer); err != nil || arrived != int64(written) {
		t.Errorf("Write reported %d bytes, and %d arrived: %v", written, arrived, err)
	}
}

func TestCloseEndsBlockedCalls(t *testing.T) {
	conn, _ := connect(t)
	blocked, ended := make(chan struct{}), make(chan error, 2)
	conn.OnBlocked(sync.OnceFunc(func() { close(blocked) }))
	go func() {
		_, err := conn.Read(make([]byte, 1))
		ended <- err
	}()
	go func() {
		_, err := conn.Write(make([]byte, moreThanBuffers))
		ended <- err
	}()
	<-blocked
	noError(t, conn.Close())
	for range 2 {
		if err := <-ended; !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %v, want net.ErrClosed", err)
		}
	}
}

func TestResetIsAnError(t *testing.T) {
	conn, peer := connect(t)
	noError(t, peer.SetLinger(0))
	noError(t, peer.Close())
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("Read: %v", err)
	}
	if _, err := conn.Write([]byte("x")); !errors.Is(err, syscall.EPIPE) {
		t.Errorf("Write: %v", err)
	}
}
