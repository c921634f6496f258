// Command cachectl administers DistributedCache servers through their HTTP API.
//
//	go run ./examples/cachectl status
//
// Run "cachectl help" for the commands and exit codes, or see README.md in this directory.
package main

import "github.com/distributedcache/cache/internal/programs/cachectl"

func main() { cachectl.Main() }
