// Package systems tests, through the public API, the behavior that differs between operating systems: locks, open files, paths,
// socket errors, copied directories and power loss. Its tests use real disks and loopback connections. ".ci/run systems" runs them
// on other operating systems.
package systems
