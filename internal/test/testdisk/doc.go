// Package testdisk provides file systems for tests: disks that lose power, fail, hang, stall or fill up. It is separate from
// testkit, so that tests without a store do not link Pebble.
package testdisk
