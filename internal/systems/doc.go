// Package systems tests through the public API what differs between operating systems: locks, open files, paths and the
// errors of sockets. Its tests use real disks and loopback, and pass on every system; .ci/systems runs them on others.
package systems
