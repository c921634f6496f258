// Package outside calls code of the embedding program that depends on other services: log handlers, callbacks, and the providers
// of keys and certificates. Such code may hang, as on a pipe that nobody reads or on a vault that is down, and must not stop the node.
//
// Each call has a goroutine of its own. The types differ in what the caller does about a call that is late:
//
//   - with a [Group] the caller gets an error;
//   - with [Latest] it takes the answer before;
//   - with a [Relay] it goes on, and later calls follow in their order.
//
// Each type bounds the goroutines that hang, and [Await] waits for them when a node is closed. No lock is held during a call.
//
// With [Shared], concurrent callers of a slow check wait for the same run.
package outside
