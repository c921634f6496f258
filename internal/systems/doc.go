// Package systems tests through the public API what differs between operating systems: locks, open files, paths, the
// errors of sockets, and power losses. Its tests use real disks and loopback; .ci/systems runs them on other systems.
package systems
