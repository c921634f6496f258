// Package childnode opens cache nodes that serve calls from the program that started them. A node runs in the same process or
// in a child process.
package childnode

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/childprocess"
	"github.com/distributedcache/cache/security"
)

// nodeCommand is the first argument of a program that has to be a node.
const nodeCommand = "node"

// StartTimeout is many times what a node takes to start, or to stop, on a slow machine.
const StartTimeout = 2 * time.Minute

// Node has the options of a node, as far as they can be sent to another process.
type Node struct {
	ID, Dir string
	Shards  int
	Storage cache.StorageOptions
	Cluster cache.ClusterOptions
	// ArchiveDir, if set, is the directory of a continuous backup.
	ArchiveDir string
	// DevCA, if set, is the directory of a [security.DevCA] that issues the node's certificate for the loopback address.
	DevCA string
}

func (n *Node) open(ctx context.Context, log *slog.Logger) (*cache.Cache, error) {
	ctx, cancel := context.WithTimeout(ctx, StartTimeout)
	defer cancel()
	var archive cache.ArchiveOptions
	if n.ArchiveDir != "" {
		store, err := cache.DirStore(n.ArchiveDir)
		if err != nil {
			return nil, err
		}
		archive.Store = store
	}
	tls, err := n.certificates()
	if err != nil {
		return nil, err
	}
	return cache.OpenContext(ctx, cache.Options{
		Dir: n.Dir, NodeID: n.ID, Shards: n.Shards, Storage: n.Storage, Cluster: n.Cluster, Archive: archive,
		Observe: cache.ObserveOptions{Logger: log}, Security: cache.SecurityOptions{TLS: tls},
	})
}

func (n *Node) certificates() (cache.TLSOptions, error) {
	if n.DevCA == "" {
		return cache.TLSOptions{}, nil
	}
	ca, err := security.OpenDevCA(n.DevCA)
	if err != nil {
		return cache.TLSOptions{}, err
	}
	files, err := ca.Issue(n.ID, "127.0.0.1")
	return cache.TLSOptions{CertFile: files.CertFile, KeyFile: files.KeyFile, CAFile: files.CAFile}, err
}

// Nodes opens nodes that answer questions of type Q with an A, in this process or in others.
type Nodes[Q, A any] struct {
	Answer func(ctx context.Context, c *cache.Cache, question Q) (A, error)
	Level  slog.Level // of the log of another process
}

// Peer is an open node, in this process or in another.
type Peer[Q, A any] struct {
	Node
	Cache *cache.Cache // nil if the node is in another process
	PID   int          // of the process that has the node

	// Ask returns the node's answer to a question.
	Ask func(ctx context.Context, question Q) (A, error)
	// Kill ends the node without a shutdown. A node in this process is closed while calls are under way.
	Kill func()
	// Close closes the node, and ends its process if that is another one.
	Close func() error
}

// Open opens a node in this process.
func (n Nodes[Q, A]) Open(ctx context.Context, node Node) (*Peer[Q, A], error) {
	c, err := node.open(ctx, nil)
	if err != nil {
		return nil, err
	}
	ask := func(ctx context.Context, question Q) (A, error) { return n.Answer(ctx, c, question) }
	return &Peer[Q, A]{node, c, os.Getpid(), ask, func() { _ = c.Close() }, c.Close}, nil
}

// Start opens a node in a process of its own, which logs to stderr.
func (n Nodes[Q, A]) Start(ctx context.Context, node Node, stderr io.Writer) (*Peer[Q, A], error) {
	process, err := childprocess.Start[*Q, A](nodeCommand, node, stderr)
	if err != nil {
		return nil, err
	}
	if _, err := process.Ask(ctx, nil); err != nil { // nil asks whether the node is open
		process.Kill()
		return nil, fmt.Errorf("%s: %w", node.ID, err)
	}
	ask := func(ctx context.Context, question Q) (A, error) { return process.Ask(ctx, &question) }
	return &Peer[Q, A]{node, nil, process.PID(), ask, process.Kill, func() error { return process.Close(StartTimeout) }}, nil
}

// Main has to be called first in the main function of a program that calls Start. In a process that Start has started it answers
// questions until there are no more, closes the node and exits.
func (n Nodes[Q, A]) Main() { childprocess.Main(nodeCommand, n.serve) }

func (n Nodes[Q, A]) serve(node Node) error {
	c, err := node.open(context.Background(), slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: n.Level})))
	childprocess.Serve(func(ctx context.Context, question *Q) (a A, _ error) {
		if err != nil || question == nil {
			return a, err
		}
		return n.Answer(ctx, c, *question)
	})
	if err != nil {
		return err
	}
	return c.Close()
}

// FreeAddrs returns loopback addresses with free ports, which stay free while a node is down.
func FreeAddrs(n int) ([]string, error) { return childprocess.FreeAddrs(n) }
