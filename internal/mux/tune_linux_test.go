package mux

import (
	"net"
	"syscall"
	"testing"
)

// TestTuned: both sides of a connection notice a peer that does not acknowledge.
func TestTuned(t *testing.T) {
	m, err := Listen(Config{Listen: "127.0.0.1:0", Insecure: true})
	if err != nil {
		t.Fatal(err)
	}
	defer m.Close()
	conns := make(chan net.Conn, 2)
	release := make(chan struct{})
	defer close(release)
	if _, err := m.Serve(KindRPC, func(c net.Conn) { conns <- c; <-release }); err != nil {
		t.Fatal(err)
	}
	c, err := m.Dial(t.Context(), m.Addr(), KindRPC)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	conns <- c
	for range 2 {
		raw, err := (<-conns).(*net.TCPConn).SyscallConn()
		if err != nil {
			t.Fatal(err)
		}
		got := 0
		if err := raw.Control(func(fd uintptr) { got, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, tcpUserTimeout) }); err != nil {
			t.Error(err)
		}
		if err != nil || got != int(deadPeerAfter.Milliseconds()) {
			t.Errorf("%d ms, %v", got, err)
		}
	}
}

func TestListenOnBothFamilies(t *testing.T) {
	probe, err := net.Listen("tcp", "[::1]:0")
	if err != nil {
		t.Skip(err) // no IPv6 here
	}
	probe.Close()
	lc := net.ListenConfig{Control: new(Config).control}
	for address, all := range map[string]bool{":0": true, "0.0.0.0:0": true, "[::]:0": true, "[::1]:0": false, "localhost:0": false} {
		l, err := listenOnBothFamilies(lc, address)
		if (err == nil) != all {
			t.Fatalf("%s: %v", address, err)
		}
		if !all {
			continue
		}
		defer l.Close()
		for _, ip := range []net.IP{net.IPv4(127, 0, 0, 1), net.IPv6loopback} {
			conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: ip, Port: l.Addr().(*net.TCPAddr).Port})
			if err != nil {
				t.Fatalf("%s: %v", address, err)
			}
			conn.Close()
		}
	}
	if _, err := listenOnBothFamilies(net.ListenConfig{Control: (&Config{Insecure: true}).control}, "[::]:0"); err == nil {
		t.Error("it listens on all addresses without TLS")
	}
}
