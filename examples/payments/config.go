package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// config is what the flags specify.
type config struct {
	apiAddr      string
	probeAddr    string
	webhook      string
	drainDelay   time.Duration
	leaveTimeout time.Duration
	cache        cache.Options

	archiveURL     string
	restoreNode    string
	restoreLineage string
}

// parseFlags reads the command line, and explains any error on stderr.
func parseFlags(args []string, stderr io.Writer) (config, error) {
	var cfg config
	fs := flag.NewFlagSet("payments", flag.ContinueOnError)
	fs.SetOutput(stderr)
	fs.StringVar(&cfg.apiAddr, "api", "127.0.0.1:8080", "`address` of the API")
	fs.StringVar(&cfg.probeAddr, "probes", "127.0.0.1:9090", "`address` of /healthz, /readyz, /metrics and the jobs of operators")
	fs.StringVar(&cfg.webhook, "webhook", "", "`URL` to which each booked payment is posted")
	fs.DurationVar(&cfg.drainDelay, "drain-delay", 0, "how long to keep serving after SIGTERM")
	fs.DurationVar(&cfg.leaveTimeout, "leave-timeout", time.Minute, "how long a transient node may take to hand over its replicas")
	fs.StringVar(&cfg.cache.Dir, "dir", "payments-data", "data `directory`; with --no-replicas it must hold no data")
	fs.Int64Var(&cfg.cache.Storage.DiskReserveBytes, "disk-reserve", 0, "free `bytes` below which writes stop (default: up to 1 GiB, and 15% more of the disk with --transient)")
	fs.StringVar(&cfg.cache.NodeID, "node-id", "", "`name` of this node, such as that of the pod (default: generated)")

	cluster := &cfg.cache.Cluster
	fs.StringVar(&cluster.Addr, "cluster", "", "`address` for traffic between nodes (default: standalone)")
	fs.Func("peers", "cluster `addresses` of other nodes, or of a headless Service, separated by commas", func(list string) error {
		cluster.Peers = strings.Split(list, ",")
		return nil
	})
	fs.IntVar(&cluster.Expect, "expect", 0, "`number` of nodes that bootstrap the cluster together")
	fs.StringVar(&cluster.Zone, "zone", "", "`name` of this node's failure domain")
	fs.BoolVar(&cluster.Transient, "transient", false, "the data directory is deleted with this process")
	fs.BoolVar(&cluster.NoReplicas, "no-replicas", false, "store nothing, and use the replicas of --peers")

	tls := &cfg.cache.Security.TLS
	fs.StringVar(&tls.CertFile, "tls-cert", "", "PEM `file` with the certificate for traffic between nodes")
	fs.StringVar(&tls.KeyFile, "tls-key", "", "PEM `file` with its private key")
	fs.StringVar(&tls.CAFile, "tls-ca", "", "PEM `file` with its CA")
	fs.StringVar(&tls.ServerName, "tls-server-name", "", "host `name` in the certificate that all nodes share")

	cfg.defineProtectionFlags(fs)

	if err := fs.Parse(args); err != nil {
		return config{}, err
	}
	err := cfg.cache.Validate()
	if cfg.restoreNode != "" && cfg.archiveURL == "" {
		err = errors.New("--restore requires --archive")
	}
	if fs.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q; write a flag and its value as --name=value", fs.Arg(0))
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
	}
	return cfg, err
}

// defineProtectionFlags adds the flags for encryption, the audit log and the archive.
func (cfg *config) defineProtectionFlags(fs *flag.FlagSet) {
	security := &cfg.cache.Security
	fs.Func("key-file", "`file` with the master key for encryption at rest", func(path string) error {
		if path == "" {
			return errors.New("it is empty (unset variable?)")
		}
		security.Encryption.Keys = cache.KeyFile(path)
		return nil
	})
	fs.Func("audit-dir", "`directory` of a strict audit log, on a volume that outlasts the pod", func(dir string) error {
		security.Audit = cache.AuditOptions{Dir: dir, Strict: true}
		return nil
	})
	fs.StringVar(&cfg.archiveURL, "archive", "", "`URL` for continuous backup, s3://bucket/prefix or file:///path")
	fs.Func("archive-start-beside", "`lineages` in the archive that a new, empty cache may start beside, separated by commas", func(list string) error {
		cfg.cache.Archive.StartBeside = strings.Split(list, ",")
		return nil
	})
	fs.StringVar(&cfg.restoreNode, "restore", "", "`name` of the node that restores the archive if its --dir does not exist, and bootstraps a new cluster")
	fs.StringVar(&cfg.restoreLineage, "restore-lineage", "", "`ID` of the lineage to restore, if the archive has several")
}
