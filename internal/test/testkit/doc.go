// Package testkit provides the helpers that the tests of this module share: random sources whose seed is printed so that a run
// can be repeated, waits for conditions instead of sleeps, a manually advanced clock, reserved ports, leak checks, and a simple
// in-memory model of the store that serves as the oracle of random tests.
//
// Only tests and the test harness import it, which internal/test/arch enforces. The only part of this module that it imports is
// internal/base, so every package can use it. A test of base itself must be external (package base_test).
package testkit
