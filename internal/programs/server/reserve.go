package server

import "net"

// reserveDescriptors returns a listener whose connections leave the process some file descriptors: as many as reserve returns for its limit.
// Any further connection is passed to refuse, which must not block, and then closed.
//
// The system always assigns the lowest free descriptor, so the number of a new connection shows how many the whole process has open.
func reserveDescriptors(l net.Listener, reserve func(limit int) int, refuse func(net.Conn)) net.Listener {
	return &reservingListener{Listener: l, reserve: reserve, refuse: refuse}
}

type reservingListener struct {
	net.Listener
	reserve func(limit int) int
	refuse  func(net.Conn)
}

// Accept returns the next connection that is outside the reserve.
func (l *reservingListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		descriptor, limit, known := descriptorOf(conn)
		if !known || descriptor < limit-l.reserve(limit) {
			return conn, nil
		}
		l.refuse(conn)
		_ = conn.Close()
	}
}
