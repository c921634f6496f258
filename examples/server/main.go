// Command server, installed as cache_server, is the stand-alone form of the cache: one process that opens
// a data directory and serves it over HTTP with JSON.
//
//	go run ./examples/server
//
// starts one node on ./data, the API on 127.0.0.1:8080 and Prometheus metrics
// on 127.0.0.1:9090. README.md describes the API, and --help lists the flags.
//
// Exit codes: 0 after a graceful stop or a recovery, 1 when the server could not
// start or has failed, or nothing was recovered, 2 for a bad flag or
// environment variable.
package main

import "github.com/distributedcache/cache/internal/programs/server"

func main() { server.Main() }
