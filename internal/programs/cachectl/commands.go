package cachectl

import (
	"context"
)

// groups returns all commands, in the sections of the help.
func groups() []group {
	return []group{
		{"Keys", withDrillFlag(append(readCommands(), writeCommands()...))},
		{"Import and export", withDrillFlag(transferCommands())},
		{"Monitoring", append(healthCommands(), activityCommands()...)},
		{"Cluster", clusterCommands()},
		{"Backups", backupCommands()},
		{"Storage", storageCommands()},
		{"Access control", accessCommands()},
		{"Certificates and audit log", securityCommands()},
		{"Other", otherCommands()},
	}
}

func readCommands() []command {
	var (
		get, mget readFlags
		scan      scanFlags
		watch     watchFlags
	)
	return []command{{
		name: "get", args: "PRIMARY [SECONDARY]", minArgs: 1, maxArgs: 2, run: get.get, flags: get.define,
		short: "Print the value of a key",
		details: "The primary and the secondary are separate arguments. Exits with 1 if the key does not exist.\n" +
			"In any command, %tuple:order,17 stands for Tuple(\"order\", 17), and %bytes:a%00b for percent-encoded bytes.",
		example: "get user:1001 profile\nget user:1001 %tuple:order,17 --verbose",
	}, {
		name: "mget", args: "PRIMARY SECONDARY [PRIMARY SECONDARY]...", minArgs: 2, maxArgs: -1, run: mget.mget, flags: mget.define,
		short:   "Print the values of several keys",
		details: "The values are not read from a single snapshot. Exits with 1 if any key does not exist.",
		example: "mget account-ann balance account-bob balance",
	}, {
		name: "scan", args: "[PRIMARY]", maxArgs: 1, run: scan.run, flags: scan.define, suggestFor: []string{"list", "keys"},
		short:   "List keys and values in order",
		example: "scan user:1001\nscan --prefix user: --keys-only --limit 0",
	}, countCommand(), lsCommand(), tablesCommand(), {
		name: "watch", args: "[PRIMARY]", maxArgs: 1, run: watch.run, flags: watch.define,
		short:   "Print changes as they happen",
		details: "Runs until interrupted. With --json, each line is an object with a cursor that --cursor accepts.",
		example: "watch config --snapshot\nwatch --prefix account- --json",
	}}
}

func writeCommands() []command {
	var (
		put, touch writeFlags
		add        addFlags
		del        delFlags
	)
	return []command{{
		name: "put", args: "PRIMARY SECONDARY [VALUE]", minArgs: 2, maxArgs: 3, run: put.put, flags: put.define, suggestFor: []string{"set"},
		short:   "Store a value",
		details: "Prints the new version. Without VALUE, reads the value from standard input.",
		example: "put user:1001 name Ann\nput session-42 data --ttl 30m <session.json",
	}, {
		name: "mput", args: "PRIMARY SECONDARY VALUE [PRIMARY SECONDARY VALUE]...", minArgs: 3, maxArgs: -1, run: mput,
		short:   "Store several values atomically",
		example: "mput account-ann balance 30 account-bob balance 70",
	}, {
		name: "add", args: "PRIMARY SECONDARY [DELTA]", minArgs: 2, maxArgs: 3, run: add.run, flags: add.define, suggestFor: []string{"incr", "decr"},
		short:   "Add to a counter",
		details: "Prints the sum. DELTA defaults to 1 and may be negative. A missing key counts as 0.",
		example: "add page-7 views\nadd account-ann balance -30 --min 0",
	}, {
		name: "touch", args: "PRIMARY [SECONDARY]", minArgs: 1, maxArgs: 2, run: touch.touch, flags: touch.define, suggestFor: []string{"expire"},
		short:   "Change or remove the TTL of a key",
		details: "Prints the new version. Without --ttl, the key no longer expires.",
		example: "touch session-42 data --ttl 30m",
	}, {
		name: "del", args: "PRIMARY [SECONDARY]", minArgs: 1, maxArgs: 2, run: del.run, flags: del.define, suggestFor: []string{"delete", "rm"},
		short: "Delete a key or a range of keys",
		details: "Prints the version that the key had, or 0 if it did not exist.\n" +
			"With --range, prints the number of keys, which are counted just before the deletion.",
		example: "del user:1001 profile\ndel user:1001 --range --prefix order- --dry-run",
	}}
}

func healthCommands() []command {
	var (
		alerts alertsFlags
		events eventsFlags
		bundle bundleFlags
	)
	return []command{{
		name: "status", run: status, suggestFor: []string{"info"},
		short:   "Show a summary of the cluster",
		details: "Exits with 1 if a node is down, or a shard has no leader or is under-replicated.",
		example: "status --server node1:8080,node2:8080",
	}, {
		name: "doctor", run: doctor, suggestFor: []string{"health", "diagnose"},
		short:   "Diagnose problems and suggest fixes",
		details: "Queries every server in --server. Exits with 1 if it finds any problem, including high latency.",
		example: "doctor",
	}, {
		name: "alerts", run: alerts.run, flags: alerts.define,
		short: "List active alerts, or send a test alert",
		details: "With --test, the server that responds sends a test alert to its receiver. Exits with 1 if that server has\n" +
			"no receiver or the delivery fails.",
		example: "alerts\nalerts --test --server node2:8080",
	}, {
		name: "events", run: events.run, flags: events.define,
		short:   "List recent cluster events",
		details: "Events include alerts, leader and membership changes, and administrative actions with their callers.",
		example: "events --limit 200",
	}, {
		name: "bundle", run: bundle.run, flags: bundle.define,
		short: "Collect a support bundle",
		details: "Writes a zip file with the state, metrics, goroutines and recent log of every server in --server.\n" +
			"It contains no values, and no keys unless you pass --keys.",
		example: "bundle --server node1:8080,node2:8080,node3:8080 --since 1h",
	}}
}

func activityCommands() []command {
	var (
		top  topFlags
		slow slowFlags
		hot  hotFlags
		big  bigFlags
	)
	return []command{{
		name: "top", run: top.run, flags: top.define,
		short:   "Show the status and hot keys continuously",
		example: "top --every 5s",
	}, {
		name: "slow", run: slow.run, flags: slow.define,
		short: "List recent slow operations",
		details: "Lists the operations that took longer than the server's --slow-op, 100ms by default. A write waits\n" +
			"for a place in a log entry (QUEUE), for a leader on another node (FORWARD), for a quorum to sync\n" +
			"it to disk (QUORUM), and to become visible (APPLY). SLOWEST is the node that it waited for last.\n" +
			"Time that passes before the server reads the request is not measured.",
		example: "slow --since 10m",
	}, {
		name: "hot", run: hot.run, flags: hot.define,
		short:   "List the most frequently used keys",
		example: "hot --by writes",
	}, {
		name: "big", run: big.run, flags: big.define,
		short:   "List the largest values",
		details: "Reads every value in the store.",
		example: "big --top 10",
	}, {
		name: "nodes", run: listNodes, suggestFor: []string{"members"},
		short:   "List the nodes",
		example: "nodes",
	}, {
		name: "shards", run: listShards,
		short:   "List the leader and replicas of each shard",
		example: "shards",
	}, {
		name: "repairs", run: repairs,
		short:   "List pending replica moves and recent repair steps",
		example: "repairs",
	}}
}

func clusterCommands() []command {
	var (
		canStop  canStopFlags
		drain    drainFlags
		remove   removeFlags
		eviction evictionFlags
	)
	return []command{{
		name: "can-stop", args: "NODE", minArgs: 1, maxArgs: 1, run: canStop.run, flags: canStop.define,
		short: "Check whether a node can be stopped safely",
		details: "Exits with 1 if a shard would lose quorum, the bound on loss would stop the writes, or the node would not start again.\n" +
			"Exits with 2 if the node is unknown.",
		example: "can-stop node2",
	}, {
		name: "drain", args: "NODE", minArgs: 1, maxArgs: 1, longRunning: true, run: drain.run, flags: drain.define,
		short:   "Move all replicas off a node",
		details: "The drain continues if cachectl exits. Use undrain to cancel it.",
		example: "drain node4 --dry-run\ndrain node2 --leaders-only",
	}, {
		name: "undrain", args: "NODE", minArgs: 1, maxArgs: 1, run: undrain,
		short:   "Cancel a drain",
		details: "Also cancels drain --leaders-only.",
		example: "undrain node2",
	}, {
		name: "remove", args: "NODE", minArgs: 1, maxArgs: 1, run: remove.run, flags: remove.define,
		short:   "Permanently remove a drained or dead node",
		example: "remove node4",
	}, settingsCommand(), {
		name: "eviction", run: eviction.run, flags: eviction.define, suggestFor: []string{"evict", "maxmemory"},
		short:   "Show or replace the eviction rules",
		example: "eviction\neviction --set page:=2GiB --set thumb:=500MB",
	}, {
		name: "rebalance", run: rebalance,
		short:   "Spread shards evenly over the nodes",
		example: "rebalance",
	}, {
		name: "leader", args: "SHARD NODE", minArgs: 2, maxArgs: 2, run: leader,
		short:   "Transfer the leadership of a shard",
		example: "leader 3 node2",
	}, {
		name: "compare", longRunning: true, run: compare,
		short:   "Check that all replicas hold the same data",
		details: "Exits with 1 if any replica differs or was skipped.",
		example: "compare",
	}, regroupCommand(), initCommand(), standbyCommand(), upgradeCommand()}
}

func backupCommands() []command {
	var (
		backup  backupFlags
		rekey   rekeyFlags
		restore restoreFlags
	)
	return []command{{
		name: "backup", args: "NAME", minArgs: 1, maxArgs: 1, longRunning: true, run: backup.run, flags: backup.define, suggestFor: []string{"snapshot"},
		short:   "Create a backup",
		details: "The server that responds writes the backup under its backup root.",
		example: "backup monday --verify --roles",
	}, {
		name: "backups", run: backups,
		short:   "List the backups of a server",
		example: "backups --server node1:8080",
	}, {
		name: "verify", args: "NAME", minArgs: 1, maxArgs: 1, longRunning: true, run: verify,
		short:   "Verify the checksums of a backup",
		details: "Exits with 1 if the backup is corrupt or does not exist.",
		example: "verify monday",
	}, {
		name: "rekey", args: "NAME", minArgs: 1, maxArgs: 1, fileArgs: true, run: rekey.run, flags: rekey.define,
		short:   "Change the master keys of an encrypted backup",
		details: "Uses the current master keys of the servers. With --key-file, NAME is a local directory and no server is needed.",
		example: "rekey monday\nrekey /backups/monday --key-file new.key,old.key",
	}, {
		name: "restore", args: "DIR|URL", minArgs: 1, maxArgs: 1, fileArgs: true, run: restore.run, flags: restore.define,
		short:   "Restore a backup or an archive into a new data directory",
		details: "Runs locally, without a server. URL is an archive, s3://bucket/prefix or file:///path.",
		example: "restore /backups/monday --into data --roles\nrestore s3://bank/prod --restore-to 2027-01-31T09:30:00Z --into data --key-file master.key",
	}, archiveCommand(), historyCommand()}
}

func storageCommands() []command {
	var check checkFlags
	return []command{{
		name: "check", args: "DIR", minArgs: 1, maxArgs: 1, fileArgs: true, longRunning: true, run: check.run, flags: check.define,
		short:   "Check the data directory of a stopped server",
		details: "Runs locally and reads all data. Exits with 1 if it finds corruption.",
		example: "check /var/lib/cache/data",
	}, {
		name: "flush", longRunning: true, run: post("/api/storage/flush"),
		short:   "Flush a server's memtables to disk",
		example: "flush --server node1:8080",
	}, {
		name: "compact", longRunning: true, run: post("/api/storage/compact"),
		short:   "Compact a server's store to free disk space",
		example: "compact --server node1:8080",
	}, {
		name: "rotate-keys", longRunning: true, run: rotateKeys,
		short:   "Re-encrypt data files with a new key",
		details: "Rotates every server in --server in turn. Exits with 1 while any node still needs the old master key.",
		example: "rotate-keys --server node1:8080,node2:8080,node3:8080",
	}}
}

func accessCommands() []command {
	var (
		role  roleFlags
		roles rolesFlags
		token tokenFlags
		renew renewFlags
	)
	return []command{{
		name: "role", args: "NAME", minArgs: 1, maxArgs: 1, run: role.run, flags: role.define,
		short: "Create a role or add a rule to it",
		details: "A rule without --primary or --prefix covers all keys. The permissions are read and write, and, for all keys\n" +
			"only, monitor, backup, operate, audit, secure and renew. If the role already has other rules, pass --add or --replace.",
		example: "role teller --prefix account- --allow read,write\nrole teller --prefix account-vip- --deny write --add",
	}, {
		name: "roles", args: "[apply FILE]", maxArgs: 2, fileArgs: true, run: roles.run, flags: roles.define,
		short:   "List roles, or apply them from a file",
		details: "FILE has the format that roles --json prints. Use - for standard input.",
		example: "roles --json >roles.json\nroles apply roles.json --prune --dry-run",
	}, whoamiCommand(), {
		name: "token", args: "SUBJECT", minArgs: 1, maxArgs: 1, run: token.run, flags: token.define,
		short:   "Create an access token",
		details: "The token is printed once and cannot be retrieved later.",
		example: "token payments --roles teller --ttl 30d >payments.token",
	}, {
		name: "tokens", run: tokens,
		short:   "List tokens, without their secrets",
		example: "tokens",
	}, {
		name: "renew", run: renew.run, flags: renew.define,
		short:   "Extend the lifetime of the current token",
		details: "The token needs the renew permission.",
		example: "renew --token-file payments.token --ttl 30d",
	}, {
		name: "revoke", args: "ID", minArgs: 1, maxArgs: 1, run: revoke,
		short:   "Revoke a token",
		details: "The tokens command lists the IDs.",
		example: "revoke 5f1c0a9e3b7d2c48",
	}}
}

func securityCommands() []command {
	var (
		certs    certsFlags
		auditKey auditKeyFlags
	)
	return []command{{
		name: "certs", args: "NODE[=HOST,HOST]...", minArgs: 1, maxArgs: -1, run: certs.run, flags: certs.define,
		short:   "Create TLS certificates for servers",
		details: "Runs locally. Creates a private CA in the directory, or reuses the one that is there.",
		example: "certs node1 node2 node3=10.0.0.3\ncerts --shared payments-peers",
	}, {
		name: "audit", args: "DIRECTORY...", minArgs: 1, maxArgs: -1, fileArgs: true, run: verifyAudit,
		short:   "Verify the integrity of audit logs",
		details: "Runs locally. Pass the directories of all nodes to check them against each other. Exits with 1 if it finds tampering.",
		example: "audit audit/node1 audit/node2 audit/node3",
	}, {
		name: "audit-key", args: "PRIMARY [SECONDARY]", minArgs: 1, maxArgs: 2, run: auditKey.run, flags: auditKey.define,
		short:   "Print the hash that stands for a key in the audit log",
		example: "audit-key account-ann balance --secret audit.secret",
	}}
}

func otherCommands() []command {
	return []command{{
		name: "version", run: version,
		short:   "Show the versions of cachectl and the servers",
		details: "Use cachectl --version to print the local version without contacting a server.",
		example: "version",
	}, {
		name: "completion", args: "bash|zsh|fish|powershell", minArgs: 1, maxArgs: 1, run: completion,
		short:   "Print a shell completion script",
		details: "The script completes commands and flags. It never contacts a server.",
		example: "completion bash >~/.local/share/bash-completion/completions/cachectl\ncompletion fish >~/.config/fish/completions/cachectl.fish",
	}}
}

// post returns a command that sends one request without a body.
func post(path string) func(context.Context, *call, []string) error {
	return func(ctx context.Context, c *call, _ []string) error {
		return c.change(ctx, "POST", path, nil, c.command.name)
	}
}
