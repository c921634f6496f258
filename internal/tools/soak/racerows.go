package main

import "slices"

// raceRows runs each package that starts goroutines under the race detector, and some whose types are shared between goroutines.
func raceRows() []row {
	// Random histories of one goroutine and tests of data volume would take hours, and show no further races.
	skip := tests("PowerLoss", "BitRot", "CheckFindsFlips", "RottenLog.*", "TornLog.*", "DiskFullAnywhere", "EveryInterleaving", "ModelFindsFaults",
		"EvictionHitRatio.*", "EvictionTakesAPrimaryOfAnySizeWhole", "StandbyReplaysAnOversizedTransaction", "StandbyShowsOnlyWholeTransactions",
		"ArchiveCutsLargeUploads", "ArchiveHistoryDownloadsOneShardOfTheBase")
	race := func(pkg string, env ...string) row {
		return row{name: "race/" + pkg, kind: underRace, pkg: pkg, skip: skip, env: env}
	}
	rows := slices.Concat(
		race("cluster").split(2),
		race("examples/cachectl").split(2),
		race("internal/node").split(2),
		race(api).split(8),
		race(sites).split(2),
		race("internal/test/pods").split(2),
		race("replication").split(3),
		race("storage").split(2),
	)
	rows = append(rows,
		// Their CI tier tests other processes, which the last two rows do.
		race("examples/resp", "TEST_TIER=default"),
		race(server, "TEST_TIER=default"),
		row{
			name: "race/" + harness, kind: underRace, pkg: harness,
			pattern: tests("TransactionsAreStrictlySerializable", "Churn", "SoloIsLinearizable", "QuorumGetsAreLinearizable"),
		},
		row{name: "race/redis-histories", kind: racingServer, pkg: clients, pattern: tests("ConcurrentHistoriesAreLinearizable") + "/^1_"},
		row{name: "race/redis-budget", kind: racingServer, pkg: clients, pattern: tests("BudgetServesEveryone") + "/^few$"},
	)
	for _, pkg := range smallRacePackages() {
		rows = append(rows, race(pkg))
	}
	return rows
}

// smallRacePackages lists the packages that need only one row under the race detector.
func smallRacePackages() []string {
	return []string{
		".",
		"cluster/internal/bootstrap",
		"cluster/internal/gossip",
		"cluster/internal/peer",
		"cluster/internal/placement",
		"cluster/internal/slowness",
		"examples/bank",
		"internal/programs/cachectl/transfer",
		"examples/client",
		"internal/programs/server/identity",
		"internal/programs/common/socket",
		"internal/programs/loadgen",
		"internal/tools/perfreport",
		"examples/memory",
		"examples/payments",
		"examples/readthrough",
		"internal/programs/server/logbook",
		"internal/programs/server/mount",
		"internal/programs/server/seeds",
		"internal/programs/server/watchpage",
		"internal/access",
		"internal/archiver",
		"internal/programs/common/childprocess",
		"internal/base/cmdline",
		"internal/cryptfs",
		"internal/diskio",
		"internal/base/errno",
		"internal/eviction", "internal/indexes",
		"internal/base/keytext",
		"internal/mux",
		"internal/base/outside",
		"internal/node/internal/standby",
		"internal/test/released/session",
		"internal/test/systems",
		"internal/test/testkit",
		"internal/test/testkit/faultnet",
		"internal/base/timetext",
		"metrics",
		"replication/internal/changes",
		"replication/internal/consistency",
		"replication/internal/inflight",
		"replication/internal/kvfsm",
		"replication/internal/lease",
		"replication/internal/logstore",
		"replication/internal/raftnode",
		"replication/internal/raftnode/checkers",
		"replication/internal/reads",
		"replication/internal/recovery",
		"replication/internal/sololog",
		"replication/internal/transport",
		"security/audit",
		"storage/s3",
	}
}
