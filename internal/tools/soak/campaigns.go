package main

import (
	"path"
	"slices"
)

// campaign is a workload under injected faults. docs/reliability.md lists the campaigns, and a test generates that list.
type campaign struct {
	name     string
	workload string
	checks   string
	rows     []row // their names are relative to that of the campaign
}

// section is a table of campaigns in the manual.
type section struct {
	part      string
	title     string
	campaigns []campaign
}

func campaignSections() []section {
	return []section{
		{"consistency", "Consistency", append(consistencyCampaigns(), workloadCampaigns()...)},
		{"durability", "Storage", storageCampaigns()},
		{"management", "Cluster management", slices.Concat(managementCampaigns(), slownessCampaigns(), loadCampaigns())},
	}
}

func campaignRows() (rows []row) {
	for _, s := range campaignSections() {
		for _, c := range s.campaigns {
			for _, r := range c.rows {
				r.name = path.Join("campaign", c.name, r.name)
				r.part = s.part
				rows = append(rows, r)
			}
		}
	}
	return rows
}

func consistencyCampaigns() []campaign {
	return []campaign{{
		name:     "linearizable",
		workload: "Three nodes whose disks lose unsynced data. Dropped, delayed, duplicated and reordered messages, partitions, crashes, clock jumps and expiring values",
		checks:   "Linearizability (Porcupine), monotonic versions, identical replicas",
		rows:     []row{{pkg: harness, pattern: tests("ClusterIsLinearizable"), flags: "-rounds 2 -longest 6m -roundtime 6m"}},
	}, {
		name:     "processes",
		workload: "The same with real processes, `kill -9` and `SIGSTOP`",
		checks:   "The same",
		rows:     []row{{pkg: harness, pattern: tests("ProcessesAreLinearizable"), flags: "-processtime 30s"}},
	}, {
		name:     "bank",
		workload: "100 clients transfer between 1,000 accounts, mostly across shards",
		checks:   "The total never changes. Each transfer is applied once or not at all, as reported to its caller",
		rows:     []row{{pkg: harness, pattern: tests("Bank"), flags: "-longest 2m -bankaccounts 1000 -bankrounds 1 -banktime 3m"}},
	}, {
		name:     "strict-serializable",
		workload: "Transactions append to and read lists",
		checks:   "No dependency cycles",
		rows:     []row{{pkg: harness, pattern: tests("TransactionsAreStrictlySerializable"), flags: "-longest 2m -listrounds 1 -listtime 3m"}},
	}, {
		name:     "steps-and-faults",
		workload: "Each participant is killed, paused or partitioned at each step of a transaction",
		checks:   "Reported outcomes are true, and no locks remain",
		rows:     []row{{pkg: "replication", pattern: tests("EveryStepMeetsEveryFault"), flags: "-txnfaultrounds 2"}},
	}, {
		name:     "interleavings",
		workload: "Every order of the steps of two-phase commit",
		checks:   "Atomicity, and no locks remain",
		rows:     []row{{pkg: "replication/internal/kvfsm", pattern: tests("EveryInterleaving", "ModelFindsFaults"), flags: "-everything"}},
	}, {
		name:     "model",
		workload: "Random histories on a standalone node and on clusters with moving replicas",
		checks:   "Results match a simple reference model",
		rows:     []row{{pkg: "internal/test/metamorphic", pattern: "^Test", flags: "-steps 50000"}},
	}, {
		name:     "indexes",
		workload: "Old and new programs and raw writes meet an indexed table during builds, drops, suspensions, expiry, eviction, range deletions, crashes, promotions, restores and recoveries",
		checks:   "Lookups match a model of the table, and no unique value has two rows",
		rows: []row{
			{name: "faults", pkg: harness, pattern: tests("IndexedTablesUnderFaults"), skip: tests("IndexedTablesUnderFaults") + "/without", flags: "-tablefaults 150"},
			{name: "faults-without-replicas", pkg: harness, pattern: tests("IndexedTablesUnderFaults") + "/without", flags: "-tablefaults 150"},
			{name: "promotions", pkg: harness, pattern: tests("IndexedTablesAcrossPromotions")},
			{name: "restores", pkg: harness, pattern: tests("IndexedTablesAcrossRestores")},
			{name: "interfaces", pkg: server, pattern: tests("TablesAreGuardedThroughEveryInterface"), flags: "-tablerows 100000"},
		},
	}}
}

func workloadCampaigns() []campaign {
	return []campaign{{
		name:     "redis",
		workload: "24 connections send all six types, blocking pops and reads, transactions, `WATCH`, scripts, messages and pipelines, with the audit log and `kill -9`. Others hold a `WATCH` of up to 3,000 keys",
		checks:   "Linearizability against a model of Redis, intact values, and the order of messages",
		rows: []row{
			{name: "three", pkg: clients, pattern: tests("ConcurrentHistoriesAreLinearizable"), flags: "-families 80 -servers 3 -hold 12s"},
			{name: "six", pkg: clients, pattern: tests("ConcurrentHistoriesAreLinearizable"), flags: "-families 80 -servers 6 -hold 12s"},
		},
	}, {
		name:     "lua",
		workload: "Generated scripts",
		checks:   "The same results as Redis",
		rows:     []row{{pkg: "internal/programs/redis/script", pattern: tests("ManyGeneratedProgramsAgainstRedis"), flags: "-programs 100000"}},
	}, {
		name:     "steady",
		workload: "All operation types on keys under continuous load",
		checks:   "No request fails or starves",
		rows:     []row{{pkg: harness, pattern: tests("EveryCallGetsThrough"), flags: "-steadyrounds 2"}},
	}, {
		name:     "shapes",
		workload: "Random shapes of contended transactions",
		checks:   "Each keeps its rate",
		rows:     []row{{pkg: harness, pattern: tests("SlowestShapes"), flags: "-shapes 40"}},
	}}
}

func storageCampaigns() []campaign {
	return []campaign{{
		name:     "power",
		workload: "Simulated power failures of clusters, nodes, stores and Raft logs that keep none, half or all of the unsynced data",
		checks:   "Every acknowledged write survives",
		rows: []row{
			{name: "cluster", pkg: harness, pattern: tests("PowerLossOfACluster"), flags: "-powerall 20 -powerone 8"},
			{name: "node", pkg: "internal/node", pattern: "PowerLoss", flags: "-crashpoints 2000"},
			{name: "store", pkg: "storage", pattern: "PowerLoss", flags: "-crashrounds 25"},
			{name: "raft-log", pkg: "replication/internal/logstore", pattern: "PowerLoss", flags: "-crashpoints 500"},
		},
	}, {
		name:     "power-real",
		workload: "Forced shutdowns of ext4, XFS and btrfs during starts, writes, backups and key rotations. Needs root",
		checks:   "Acknowledged writes, roles and backups survive, and the audit log verifies",
		rows:     []row{{pkg: "internal/test/systems", pattern: "PowerLoss", flags: "-powercuts 6"}},
	}, {
		name:     "rot",
		workload: "Flipped bits and truncated files",
		checks:   "Damage is reported, never served",
		rows:     []row{{pkg: "storage", pattern: "BitRot", flags: "-rotfaults 1000"}},
	}, {
		name:     "disk-faults",
		workload: "I/O errors, dead or full disks, exhausted descriptors, power loss and cancellation at every disk access",
		checks:   "No panics, wrong results, false corruption reports or leaked files",
		rows:     []row{{pkg: faults, pattern: tests("Disk"), flags: "-faults 15"}},
	}, {
		name:     "hangs",
		workload: "Disk operations hang or are slow during other campaigns",
		checks:   "Their checks pass, and the node is replaced and returns",
		rows: []row{
			{name: "operator", kind: withHangs, pkg: faults, pattern: tests("Operator", "HangOutlastsTheGrace", "HangUnderWatches"), flags: "-shifts 3"},
			{name: "mishaps", kind: withHangs, pkg: faults, pattern: "^TestMishaps$/./hang-other", flags: "-moments 1"},
			{name: "load", kind: withHangs, pkg: harness, pattern: tests("Bank", "ClusterIsLinearizable"), flags: "-longest 1m -roundtime 3m -banktime 2m"},
		},
	}, {
		name:     "outvoted",
		workload: "Replicas hold wrong values with valid checksums",
		checks:   "The key and node are identified, and the majority's data is used",
		rows:     []row{{pkg: faults, pattern: "Outvoted|ReplicasDiffer|Comparison"}},
	}, {
		name:     "directories",
		workload: "Outdated, duplicated or truncated data directories, and loss of two of three disks",
		checks:   "Invalid directories are rejected. Recovery returns everything the survivor had served",
		rows:     []row{{pkg: harness, pattern: tests("DirectoriesFail"), flags: "-directories 3"}},
	}, {
		name:     "backups",
		workload: "Backups during transfers and chains of dependent writes",
		checks:   "Every restored backup is consistent",
		rows:     []row{{pkg: "replication", pattern: tests("CutsAreConsistent")}},
	}, {
		name:     "rollbacks",
		workload: "Recovery from logs that lack parts of transactions",
		checks:   "Each transaction is complete, absent or reported as torn",
		rows:     []row{{pkg: "replication/internal/recovery", pattern: tests("MoneyAddsUp", "BystandersAreRecoveredExactly", "Any.*"), flags: "-rounds 200"}},
	}, {
		name:     "recoveries",
		workload: "Quorums are lost during regroupings",
		checks:   "Recovery returns what the survivor had",
		rows:     []row{{pkg: harness, pattern: tests("RecoverAroundRegroupings"), flags: "-recoveries 5"}},
	}}
}

func managementCampaigns() []campaign {
	return []campaign{{
		name:     "founding",
		workload: "Up to six nodes bootstrap with lost messages and crashes",
		checks:   "At most one cluster forms, with the expected size",
		rows:     []row{{pkg: "cluster/internal/bootstrap", pattern: tests("RandomSchedules"), flags: "-schedules 20000"}},
	}, {
		name:     "churn",
		workload: "Nodes join, leave, fail and lose disks during load and backups",
		checks:   "Linearizability, full replication, backup contents",
		rows:     []row{{pkg: harness, pattern: "^TestChurn", flags: "-churn 8"}},
	}, {
		name: "pods",
		workload: "A controller rolls out, evicts, scales, restarts, pauses and loses the pods of an embedding application, in both layouts. " +
			"It also starts weaker peers, restores and recreates the storage, fills disks and rolls out a StatefulSet",
		checks: "Payments go on and are exact, and members and alerts return to normal without an operator. Nothing is stored in plain text, and every write is audited",
		rows: []row{
			{pkg: "internal/test/pods", pattern: tests("PodsWithoutReplicasComeAndGo", "TransientPodsKeepTheData"), flags: "-test.count 12"},
			{name: "protections", pkg: "internal/test/pods", pattern: tests("NoPodWeakensTheCluster"), flags: "-test.count 4"},
		},
	}, {
		name:     "peer-churn",
		workload: "5,000 nodes without replicas come and go, with watches, backups, an archive and restarts of the members",
		checks:   "No write is applied twice, no backup fails, and neither memory nor the catalog grows",
		rows:     []row{{pkg: api, pattern: tests("ChurnOf5000Peers")}},
	}, {
		name:     "operator",
		workload: "Concurrent joins, drains, removals, restarts and setting changes",
		checks:   "No request fails without a fault, drains finish or explain why not, and the cluster converges",
		rows:     []row{{pkg: faults, pattern: tests("Operator", "Crowd"), flags: "-shifts 6 -crowds 4"}},
	}, {
		name:     "mishaps",
		workload: "Requests meet cancellation, lost responses and failing peers",
		checks:   "Each ends with its context, reports its true outcome and can be retried",
		rows:     []row{{pkg: faults, pattern: tests("Mishaps"), flags: "-moments 1"}},
	}, {
		name:     "leases",
		workload: "Partitions, stalls, slow clocks, leadership transfers and regrouping while all nodes hold read leases",
		checks:   "Linearizability",
		rows:     []row{{pkg: harness, pattern: tests("LeasesAreLinearizable", "QuorumGetsAreLinearizable"), flags: "-leaserounds 5"}},
	}, {
		name:     "regrouping",
		workload: "A node fails while shards change Raft groups",
		checks:   "Linearizability, totals, identical replicas",
		rows:     []row{{pkg: harness, pattern: tests("RegroupFaults"), flags: "-regroupfaults 6"}},
	}, {
		name:     "copies",
		workload: "Snapshot transfers are interrupted, and nodes are partitioned for minutes",
		checks:   "The same, and writes never pause for more than 2 seconds",
		rows:     []row{{pkg: harness, pattern: tests("CopyFaults"), flags: "-copyfaults 6 -away 3m"}},
	}}
}

func slownessCampaigns() []campaign {
	return []campaign{{
		name:     "slow-node",
		workload: "One node has latency, packet loss, a wrong MTU or a slow disk",
		checks:   "Only that node is flagged, and it gives up its leaderships",
		rows:     []row{{pkg: harness, pattern: "^TestSlowNode"}},
	}, {
		name:     "slow-disks",
		workload: "Syncs take 0.2 to 2 s on any of three to six nodes, a leader is killed or falls silent, and read leases are on or off",
		checks:   "Writes keep [their time limits](#a-slow-cluster-keeps-serving) and apply once, reads are linearizable, and `doctor` names the disks",
		rows: []row{
			{name: "fixed", kind: withHangs, pkg: harness, pattern: tests("SlowDisks", "SlowDisksKeepTheirLeaders", "UnsteadyDisks")},
			{name: "random", kind: withHangs, pkg: harness, pattern: tests("SlowDisksAtRandom"), flags: "-slowrounds 40"},
			{name: "sudden", kind: withHangs, pkg: harness, pattern: tests("SuddenSlowDisks", "FailedLeaderIsNotTakenForSlow"), flags: "-suddenepisodes 25"},
			{name: "servers", pkg: "internal/test/endtoend", pattern: tests("PaymentsOnSlowDisks")},
		},
	}, {
		name:     "verdicts",
		workload: "Faults of links, DNS, disks, descriptors and keys",
		checks:   "Readiness, `doctor` and `can-stop` agree with what calls do",
		rows:     []row{{pkg: harness, pattern: tests("VerdictsUnderRandomFaults"), flags: "-verdictrounds 12"}},
	}}
}

func loadCampaigns() []campaign {
	return []campaign{{
		name:     "narrow",
		workload: "Traffic exceeds the network's capacity",
		checks:   "No failed requests, leader changes or repeated retransmissions",
		rows:     []row{{pkg: harness, pattern: tests("NarrowNetwork")}},
	}, {
		name:     "overload",
		workload: "Writes exceed the cluster's capacity while nodes fail",
		checks:   "Rejected writes are not applied, and acknowledged ones are",
		rows:     []row{{pkg: harness, pattern: tests("OverloadUnderFaults"), flags: "-overloadtime 40s"}},
	}, {
		name:     "everything",
		workload: "All features under load and faults, with the loss of all nodes, restores from the archive and switchovers",
		checks:   "Each feature keeps making progress, and both sites have the same items",
		rows:     []row{{pkg: harness, pattern: tests("EverythingOnUnderFaults"), flags: "-restores 2"}},
	}, {
		name:     "sites",
		workload: "An operator demotes, forces, drills, wipes, restores and recovers two sites, tests restores on a third machine, deletes or slows archives, and takes settings away",
		checks:   "One primary, every payment present or listed, the bound on loss enforced or suspended, a true status, and advice that leads to a healthy pair",
		rows: []row{
			{name: "nodes", pkg: sites, pattern: tests("Operator"), flags: "-operatorruns 30 -operatorsteps 20"},
			{name: "clusters", pkg: sites, pattern: tests("OperatorWithClusters"), flags: "-operatorruns 6 -operatorsteps 20"},
			{name: "settings", pkg: sites, pattern: tests("OperatorTakesSettingsAway"), flags: "-operatorruns 60 -operatorsteps 20"},
			{name: "cluster-settings", pkg: sites, pattern: tests("OperatorTakesSettingsFromClusters"), flags: "-operatorruns 16 -operatorsteps 16"},
		},
	}, {
		name:     "life",
		workload: "Hours of simulated operation and failures with all features enabled",
		checks:   "Data, audit log and backups are intact, revoked tokens are rejected, and alerts clear",
		rows:     []row{{pkg: harness, pattern: tests("Life"), flags: "-life 2h -chapter 1h"}},
	}, {
		name:     "uptime",
		workload: "Three nodes run without restarts while others come and go",
		checks:   "Goroutines and heap objects do not grow",
		rows:     []row{{pkg: harness, pattern: tests("Life"), flags: "-uptime -life 9h -chapter 30m"}},
	}}
}
