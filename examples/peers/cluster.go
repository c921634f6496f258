package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/internal/programs/loadgen"
	"github.com/distributedcache/cache/security"
)

const (
	nodes       = 3
	nodeCommand = "node"
	// startPatience bounds the start of a cluster.
	startPatience = time.Minute
)

// spec is one node of a system, and where all of them are.
type spec struct {
	System string
	Index  int
	Dir    string
	Peers  []string // their addresses for one another, by node
	Shards int      // of the cache; 0 for its default
	// ReadLeases is the option of the cache.
	ReadLeases bool
	// TLS is empty without -tls.
	TLS security.CertFiles
}

// node is a node of a system in this process.
type node interface {
	// ready returns when it serves.
	ready(ctx context.Context) error
	// store returns the system as this node's process uses it, with the methods that the workloads need.
	store(ctx context.Context) (cache.Store, error)
	close()
}

func open(s spec) (node, error) {
	switch s.System {
	case cacheSystem:
		return openCache(s)
	case etcdSystem:
		return openEtcd(s)
	case natsSystem:
		return openNATS(s)
	}
	return nil, fmt.Errorf("no system %q", s.System)
}

// serveNode is a process with a node, which answers when the node serves.
func serveNode(s spec) error {
	n, err := open(s)
	childprocess.Serve(func(ctx context.Context, _ struct{}) (ok bool, _ error) {
		if err != nil {
			return false, err
		}
		return true, n.ready(ctx)
	})
	if err == nil {
		n.close()
	}
	return err
}

// measureWorkloads runs loadgen's named workloads on etcd.
func measureWorkloads(ctx context.Context, s settings, out, progress io.Writer) error {
	etcd := loadgen.System{Name: etcdSystem, Nodes: nodes, With: func(use func(cache.Store, []int) error) error {
		return withCluster(ctx, s, etcdSystem, s.dirs[0], use)
	}}
	return loadgen.MeasureWorkloads(ctx, etcd, out, progress, s.suite...)
}

// withCluster starts an empty cluster of three processes, of which this is the first, calls use, and removes the cluster.
func withCluster(ctx context.Context, s settings, system, parent string, use func(store cache.Store, pids []int) error) error {
	dir, err := os.MkdirTemp(parent, "peers-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	addrs, err := childprocess.FreeAddrs(nodes)
	if err != nil {
		return err
	}
	var certificates [nodes]security.CertFiles
	if s.tls {
		if certificates, err = issueCertificates(filepath.Join(dir, "certificates")); err != nil {
			return err
		}
	}
	specOf := func(i int) spec {
		return spec{
			System: system, Index: i, Dir: filepath.Join(dir, strconv.Itoa(i)), Peers: addrs, Shards: s.shards, ReadLeases: s.readLeases, TLS: certificates[i],
		}
	}
	starting, cancel := context.WithTimeout(ctx, startPatience)
	defer cancel()
	pids := []int{os.Getpid()}
	var others errgroup.Group
	for i := 1; i < nodes; i++ {
		child, err := childprocess.Start[struct{}, bool](nodeCommand, specOf(i), os.Stderr)
		if err != nil {
			return err
		}
		defer func() { _ = child.Close(startPatience) }()
		pids = append(pids, child.PID())
		others.Go(func() error {
			_, err := child.Ask(starting, struct{}{})
			return err
		})
	}
	n, err := open(specOf(0))
	if err != nil {
		return err
	}
	defer n.close()
	if err := errors.Join(n.ready(starting), others.Wait()); err != nil {
		return err
	}
	st, err := n.store(starting)
	if err != nil {
		return err
	}
	return use(st, pids)
}

func issueCertificates(dir string) (files [nodes]security.CertFiles, err error) {
	ca, err := security.NewDevCA(dir, cache.DefaultClusterName)
	for i := 0; i < nodes && err == nil; i++ {
		files[i], err = ca.Issue(fmt.Sprint("node-", i), "127.0.0.1")
	}
	return files, err
}

// pause waits before the next attempt to set up a cluster, and reports whether there is time for that.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(100 * time.Millisecond):
		return true
	}
}
