package main

import (
	"context"
	"flag"
	"slices"
	"time"

	"github.com/distributedcache/cache/examples/flagvalue"
)

// commands are all commands, in the order of the help.
func commands() []command {
	return slices.Concat(watching(), keys(), managing(), saving(), permitting(), helping())
}

// watching are the commands that show the state of the cluster.
func watching() []command {
	return []command{
		{name: "status", does: "the nodes and shards; exit code 1 if a node is down or a shard lacks a leader or copies", run: status},
		{name: "doctor", does: "the problems, their causes and remedies; exit code 1 if there are any", run: doctor},
		{name: "top", does: "status and hot keys, refreshed continuously", run: top, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Duration(&c.pause, 2*time.Second), "every", "`interval` between updates")
			fs.IntVar(&c.rounds, "rounds", 0, "`number` of updates; 0 is until it is interrupted")
		}},
		{name: "slow", does: "the latest slow operations of all nodes", run: slow, flags: func(fs *flag.FlagSet, c *call) {
			fs.IntVar(&c.n, "n", 20, "`number` of operations")
			fs.Var(flagvalue.Duration(&c.since, 0), "since", "only those of the last `duration`")
		}},
		{name: "hot", does: "the keys with the most operations", run: hot, flags: func(fs *flag.FlagSet, c *call) {
			fs.IntVar(&c.n, "n", 20, "`number` of keys")
			fs.StringVar(&c.by, "by", "ops", "the `order`: recent ops, reads, writes or bytes")
		}},
		{name: "big", does: "the largest values; reads the whole cache", run: big, flags: func(fs *flag.FlagSet, c *call) {
			fs.IntVar(&c.n, "top", 20, "`number` of values")
		}},
		{name: "alerts", does: "the alerts of all nodes", run: alerts},
		{name: "events", does: "what has happened lately on all nodes: alerts, leaders, nodes, changes and who made them", run: events, flags: func(fs *flag.FlagSet, c *call) {
			fs.IntVar(&c.n, "n", 50, "`number` of events")
		}},
		{name: "nodes", does: "the nodes, with addresses", run: listNodes},
		{name: "shards", does: "the replicas and the leader of each shard", run: listShards},
		{name: "repairs", does: "moves of replicas, and the latest steps", run: repairs},
	}
}

// keys are the commands that read and write.
func keys() []command {
	return []command{
		{name: "get", args: "PRIMARY [SECONDARY]", least: 1, most: 2, does: "prints a value; exit code 1 if there is none", run: get, flags: readFlags},
		{name: "put", args: "PRIMARY SECONDARY [VALUE]", least: 2, most: 3, does: "stores a value, from stdin without VALUE, and prints its version", run: put, flags: func(fs *flag.FlagSet, c *call) {
			conditionFlags(fs, c)
			fs.Var(nonEmpty(&c.ttl), "ttl", "`duration` after which it expires, such as 30m")
		}},
		{name: "add", args: "PRIMARY SECONDARY [DELTA]", least: 2, most: 3, does: "adds 1, or DELTA, to the number there, and prints the sum", run: add, flags: func(fs *flag.FlagSet, c *call) {
			conditionFlags(fs, c)
			fs.Var(nonEmpty(&c.ttl), "ttl", "`duration` after which the number expires, if there was none")
			fs.Var(nonEmpty(&c.least), "min", "refuse a sum below this `number`")
			fs.Var(nonEmpty(&c.most), "max", "refuse a sum above this `number`")
		}},
		{name: "touch", args: "PRIMARY [SECONDARY]", least: 1, most: 2, does: "gives a value another time to live, or none, and prints its new version", run: touch, flags: func(fs *flag.FlagSet, c *call) {
			conditionFlags(fs, c)
			fs.Var(nonEmpty(&c.ttl), "ttl", "`duration` after which it expires, such as 30m")
		}},
		{name: "del", args: "PRIMARY [SECONDARY]", least: 1, most: 2, does: "deletes a key and prints the version that it had", run: del, flags: func(fs *flag.FlagSet, c *call) {
			conditionFlags(fs, c)
			fs.BoolVar(&c.whole, "range", false, "delete all keys of PRIMARY at once, or those with --prefix")
			fs.Var(nonEmpty(&c.prefix), "prefix", "with --range, only secondaries with this `prefix`")
		}},
		{name: "scan", args: "[PRIMARY]", most: 1, does: "lists the keys and values of a primary, or of all", run: scan, flags: func(fs *flag.FlagSet, c *call) {
			readFlags(fs, c)
			fs.IntVar(&c.n, "n", 100, "`number` of items; 0 is all")
			fs.Var(nonEmpty(&c.prefix), "prefix", "only secondaries with this `prefix`; without PRIMARY, primaries")
			fs.BoolVar(&c.keysOnly, "keys-only", false, "without the values")
			fs.BoolVar(&c.reverse, "reverse", false, "in reverse order")
		}},
		{name: "watch", args: "[PRIMARY]", most: 1, does: "prints each change of a primary, or of all, until it is interrupted", run: watch, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(nonEmpty(&c.prefix), "prefix", "only secondaries with this `prefix`; without PRIMARY, primaries")
			fs.BoolVar(&c.snapshot, "snapshot", false, "begin with the items that exist")
			fs.Var(nonEmpty(&c.cursor), "cursor", "go on behind the event with this `cursor`, which --json prints")
		}},
		{name: "mget", args: "PRIMARY SECONDARY [PRIMARY SECONDARY]...", least: 2, most: -1, does: "reads several values, not in one snapshot", run: mget, flags: readFlags},
		{name: "mput", args: "PRIMARY SECONDARY VALUE [...]...", least: 3, most: -1, does: "stores several values atomically", run: mput},
	}
}

// managing are the commands that change the cluster.
func managing() []command {
	return []command{
		{name: "can-stop", args: "NODE", least: 1, most: 1, does: "whether a node can be stopped now; exit code 1 if not", run: canStop},
		{name: "compare", does: "whether all copies have the same items; exit code 1 if not", long: true, run: compare},
		{name: "drain", args: "NODE", least: 1, most: 1, does: "moves all replicas off a node", long: true, run: drain, flags: func(fs *flag.FlagSet, c *call) {
			fs.BoolVar(&c.leadersOnly, "leaders-only", false, "the node keeps its replicas but leads no shard, until undrain or its restart")
			fs.BoolVar(&c.dryRun, "dry-run", false, "only print what would move")
			fs.BoolVar(&c.force, "force", false, "also if too few replicas are left")
		}},
		{name: "undrain", args: "NODE", least: 1, most: 1, does: "cancels a drain, also one with --leaders-only", run: undrain},
		{name: "remove", args: "NODE", least: 1, most: 1, does: "removes a drained or dead node for good", run: remove, flags: func(fs *flag.FlagSet, c *call) {
			fs.BoolVar(&c.force, "force", false, "also if too few replicas are left")
		}},
		{name: "settings", does: "the settings that all nodes share, after those that flags change", run: settings, flags: func(fs *flag.FlagSet, c *call) {
			fs.IntVar(&c.settings.ReplicationFactor, "replication-factor", 0, "`number` of replicas of each shard; 0 leaves it")
			fs.Var(flagvalue.Duration(&c.settings.DeadNodeGrace, 0), "dead-node-grace", "`duration` after which the replicas of a silent node are replaced; 0 leaves it")
		}},
		{name: "rebalance", does: "spreads the shards evenly", run: rebalance},
		{name: "leader", args: "SHARD NODE", least: 2, most: 2, does: "transfers the leadership of a shard to a node", run: leader},
	}
}

// saving are the commands for backups, audit files and the storage.
func saving() []command {
	return []command{
		{name: "backup", args: "NAME", least: 1, most: 1, does: "makes a backup below the backup root of the server", long: true, run: backup, flags: func(fs *flag.FlagSet, c *call) {
			fs.BoolVar(&c.verify, "verify", false, "read it again and compare its checksums")
			fs.BoolVar(&c.withRoles, "roles", false, "with the roles, for restore --roles")
		}},
		{name: "backups", does: "the backups below the backup root of the server", run: backups},
		{name: "verify", args: "NAME", least: 1, most: 1, does: "reads a backup and compares its checksums; exit code 1 if it is damaged", long: true, run: verify},
		{name: "rekey", args: "NAME", least: 1, most: 1, does: "gives an encrypted backup the present master keys of the servers", run: rekey, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.file, ""), "key-file", "`file` with another key for a backup in a directory on this machine; after a comma, one that opens it")
		}},
		{name: "restore", args: "DIR", least: 1, most: 1, does: "makes a data directory from a backup, on this machine", run: restore, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.into, ""), "into", "new or empty `directory`")
			fs.Var(flagvalue.Path(&c.file, ""), "key-file", "`file` with the key that encrypts the directory; it, or one of those after a comma, opens an encrypted backup")
			fs.IntVar(&c.shards, "shards", 0, "`number` of shards, if it is to change")
			fs.BoolVar(&c.withRoles, "roles", false, "with the roles of a backup that was made with them")
		}},
		{name: "check", args: "DIR", least: 1, most: 1, does: "reads the data directory of a stopped server on this machine; exit code 1 if it is damaged", long: true, run: check, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.file, ""), "key-file", "`file` with the key of an encrypted directory; after a comma, older keys")
		}},
		{name: "audit", args: "DIRECTORY...", least: 1, most: -1, does: "checks audit files on this machine; exit code 1 if they were tampered with", run: verifyAudit},
		{name: "audit-key", args: "PRIMARY [SECONDARY]", least: 1, most: 2, does: "how a key appears in an audit that hides keys", run: auditKey, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.file, ""), "secret", "`file` with the secret, as the servers have it in --audit-key-secret")
		}},
		{name: "flush", does: "flushes the memtables to disk", long: true, run: post("/api/storage/flush")},
		{name: "compact", does: "compacts the whole store, which frees space", long: true, run: post("/api/storage/compact")},
		{name: "rotate-keys", does: "encrypts the files of all servers that --server names with a new key; says when the old master key may go", long: true, run: rotateKeys},
	}
}

// helping are the commands for analysis and installation.
func helping() []command {
	return []command{
		{name: "bundle", does: "collects the state of the servers, for the analysis of a fault", run: bundle, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.file, ""), "o", "`file` to write, - for stdout; default: bundle-<time>.zip")
			fs.Var(flagvalue.Duration(&c.since, 0), "since", "only the last `duration` of the log")
			fs.BoolVar(&c.keys, "keys", false, "with the keys of slow operations and hot keys, which may be personal data")
		}},
		{name: "certs", args: "NODE[=HOST,HOST]...", least: 1, most: -1, does: "makes certificates for servers, of a CA of their own", run: certs, flags: func(fs *flag.FlagSet, c *call) {
			fs.Var(flagvalue.Path(&c.dir, "certs"), "dir", "`directory` to write them to")
			fs.StringVar(&c.name, "cluster", "default", "`name` of the cluster")
		}},
		{name: "version", does: "the versions of this program and of the servers; cachectl --version asks no server", run: version},
		{name: "completion", args: "bash|zsh|fish", least: 1, most: 1, does: "prints a script that completes commands", run: completion},
	}
}

func readFlags(fs *flag.FlagSet, c *call) {
	fs.BoolVar(&c.stale, "stale", false, "an answer may be 5 s old, from any replica")
	fs.BoolVar(&c.withVersion, "v", false, "with versions and expiry times")
}

func conditionFlags(fs *flag.FlagSet, c *call) {
	fs.Var(nonEmpty(&c.ifVersion), "if-version", "only if it has this `version`; 0: if it does not exist")
}

// post runs a command that is one request without a body.
func post(path string) func(context.Context, *call, []string) error {
	return func(ctx context.Context, c *call, _ []string) error {
		return c.change(ctx, "POST", path, nil, c.command.name)
	}
}
