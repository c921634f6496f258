//go:build linux

// Command embedded calls the library for package compare, which builds it against both this code and the previous release. It
// may therefore use only the public API of the older of the two.
//
//	embedded DIRECTORY [ADDRESS ...]
//
// It opens a standalone node, or a cluster with a node at each address. Then it reads lists of scripts from its input, runs the
// scripts of a list concurrently, and writes the result. Both are in the format of encoding/gob.
package main

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
)

// script is the steps of one client. parse describes them.
type script struct {
	Node  int
	Steps []string
}

type result struct {
	Answers [][]answer // by script and step
	CPU     time.Duration
	Elapsed time.Duration
}

type answer struct {
	Text   string
	Failed bool
}

func main() {
	if err := serve(os.Args[1], os.Args[2:]); !errors.Is(err, io.EOF) {
		fmt.Fprintln(os.Stderr, "embedded:", err)
		os.Exit(1)
	}
}

func serve(dir string, addresses []string) error {
	nodes, err := open(dir, addresses)
	if err != nil {
		return err
	}
	in, out := gob.NewDecoder(os.Stdin), gob.NewEncoder(os.Stdout)
	for {
		var scripts []script
		if err := in.Decode(&scripts); err != nil {
			return err
		}
		if err := out.Encode(run(nodes, scripts)); err != nil {
			return err
		}
	}
}

func open(dir string, addresses []string) ([]*cache.Cache, error) {
	nodes := make([]*cache.Cache, max(len(addresses), 1))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var opening errgroup.Group
	for i := range nodes {
		opts := cache.Options{Dir: filepath.Join(dir, fmt.Sprint(i))}
		if len(addresses) > 0 {
			opts.Cluster = cache.ClusterOptions{Addr: addresses[i], Peers: addresses, Expect: len(addresses), Insecure: true}
		}
		opening.Go(func() (err error) {
			nodes[i], err = cache.OpenContext(ctx, opts)
			if err != nil {
				return err
			}
			return nodes[i].Ready(ctx)
		})
	}
	return nodes, opening.Wait()
}

// run measures only the calls. Their steps are parsed before, and their answers are formatted afterward.
func run(nodes []*cache.Cache, scripts []script) (r result) {
	calls := make([][]*call, len(scripts))
	for i, s := range scripts {
		for _, step := range s.Steps {
			calls[i] = append(calls[i], parse(nodes[s.Node%len(nodes)], step))
		}
	}
	runtime.GC()
	before, began := cpuTime(), time.Now()
	var clients sync.WaitGroup
	for _, own := range calls {
		clients.Go(func() {
			for _, c := range own {
				c.err = c.run(context.Background())
			}
		})
	}
	clients.Wait()
	r.CPU = cpuTime() - before
	r.Elapsed = time.Since(began)
	r.Answers = make([][]answer, len(scripts))
	for i, own := range calls {
		for _, c := range own {
			r.Answers[i] = append(r.Answers[i], c.answer())
		}
	}
	return r
}

func cpuTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // it fails only for wrong arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
