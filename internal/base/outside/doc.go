// Package outside calls code of the embedding program that depends on other services: log handlers, callbacks, and the providers
// of keys and certificates. Such code may hang, as on a pipe that nobody reads or on a vault that is down, and must not stop the node.
//
// Each call runs in its own goroutine. The types differ in what happens when a call takes too long:
//
//   - with a [Group], the caller gets an error;
//   - with a [Latest], the caller gets the previous result;
//   - with a [Relay], the caller continues, and later calls are queued in order.
//
// Each type bounds the goroutines that hang, and [Await] waits for them when a node is closed. No lock is held during a call.
//
// With [Shared], concurrent callers of a slow check wait for the same run.
package outside
