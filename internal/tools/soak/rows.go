package main

import (
	"cmp"
	"fmt"
	"slices"
)

// Packages with many rows.
const (
	api     = "internal/test/api"
	clients = "internal/programs/redis/clients"
	faults  = "internal/test/faults"
	harness = "internal/test/harness"
	server  = "examples/server"
	sites   = "internal/test/sites"
)

// allRows returns the table.
func allRows() []row {
	rows := slices.Concat(campaignRows(), upgradeRows(), compareRows(), slowRows(), slowHarnessRows(), raceRows(), fuzzRows(), emulatedRows(), checkRows())
	for i := range rows {
		rows[i].limit = cmp.Or(rows[i].limit, maxLimit)
	}
	return rows
}

// release is a version that was released.
type release struct{ name, commit string }

// releases returns them all, the oldest first.
func releases() []release {
	return []release{
		{"2142add", "2142add"},
		{"0.1.0", "7ec2b156"},
		{"0.2.0", "057db2ad"},
		{"0.3.0", "518fec5f"},
		{"0.4.0", "4a7488ec"},
		{"0.5.0", "f1b3188b"},
		{"0.6.0", "23d6bb0d"},
	}
}

// upgradeRows upgrades clusters node by node from each release. Those from 0.2.0 on are also rolled back to, and run the
// scripted session. A pair of sites is upgraded from the two latest.
func upgradeRows() (rows []row) {
	releases := releases()
	for i, release := range releases {
		add := func(name, pkg, test string) {
			rows = append(rows, row{name: "upgrade/" + release.name + "/" + name, pkg: pkg, pattern: tests(test), release: release.commit})
		}
		add("rolling", server, "Upgrade")
		if i == 0 { // only it predates the format that counters need
			add("counters", server, "AddWaitsForTheUpgrade")
		}
		if i >= 2 {
			add("rollback", server, "RollbackFinalizeAndRestore")
			add("session", "internal/test/released/session", "SessionWithARelease")
		}
		if release.name == "0.6.0" { // only it has tables without guards
			add("tables", server, "TablesAreGuardedThroughEveryInterface")
		}
		if i >= len(releases)-2 {
			add("sites", sites, "UpgradeOfAPair")
		}
		if i == len(releases)-1 {
			add("bound", sites, "RemovalWithTheLastRelease")
		}
	}
	return rows
}

// compareRows runs the same calls against this code and the latest release. The last row shows that this finds known regressions.
func compareRows() (rows []row) {
	const pkg = "internal/test/compare"
	all := releases()
	for _, part := range []struct{ name, test string }{
		{"library", "Library"},
		{"library-transactions", "LibraryTransactions"},
		{"http", "HTTP"},
		{"redis-commands", "RedisCommands"},
		{"redis-transactions", "RedisTransactions"},
		{"redis-publishing", "RedisPublishing"},
		{"redis-watches", "RedisWatches"},
		{"redis-connections", "RedisConnections"},
	} {
		for _, nodes := range []int{1, 3} {
			flags := fmt.Sprintf("-previous %s -nodes %d", all[len(all)-1].commit, nodes)
			rows = append(rows, row{name: fmt.Sprintf("compare/%s/%d", part.name, nodes), pkg: pkg, pattern: tests(part.test), flags: flags})
		}
	}
	return append(rows, row{name: "slow/compare-checker", pkg: pkg, pattern: tests("ComparisonFindsTheRegressionsOf050")})
}

// slowRows has the tests that call testkit.RowOnly, and are neither in a campaign nor in the harness.
func slowRows() []row {
	return []row{
		{name: "slow/dist", pkg: "internal/tools/dist", pattern: tests("Dist")},
		{name: "slow/loadgen", pkg: "internal/programs/loadgen", pattern: tests("Scale", "Failover", "Beside", "Size")},
		{name: "slow/tpcc", pkg: "internal/programs/loadgen/tpcc", pattern: tests("NodesJoinAndLeaveUnderLoad")},
		{name: "slow/redis-six-nodes", pkg: "examples/resp", pattern: tests("SubscriberCountsAreRenewed", "QueuesOnSixNodes")},
		{name: "slow/redis-held-watches", pkg: "examples/resp", pattern: tests("HeldWatchesSurviveWideningInACluster")},
		{name: "slow/redis-memory", pkg: clients, pattern: tests("MemoryStaysBounded")},
		{name: "slow/redis-recipe", pkg: clients, pattern: tests("WatchRecipeUnderMemoryPressure")},
		{name: "slow/redis-libraries", pkg: clients, pattern: tests("PHPRedis", "Jedis", "Frameworks", "CeleryAndLimitersSurviveAKilledServer")},
		{name: "slow/redis-stream-libraries", pkg: clients, pattern: tests("LibrariesOnStreams")},
		{name: "slow/redis-bullmq-kills", pkg: clients, pattern: tests("BullMQSurvivesEachServerBeingKilled")},
		{name: "slow/redis-large-stream", pkg: "examples/cachectl", pattern: tests("StreamOfAMillionEntries")},
		{name: "slow/redis-asynq", pkg: clients, pattern: tests("AsynqSuite")},
		{name: "slow/redis-backlogs", pkg: clients, pattern: tests("BacklogsAreMovedAndRemoved", "CacheIsFlushedDuringARollingRestart")},
		{name: "slow/redis-bulk-script", pkg: "examples/resp", pattern: tests("ScriptRemovesABacklog")},
		{name: "slow/redis-maintenance-bullmq", pkg: clients, pattern: tests("MaintenanceOfBullMQ"), flags: "-kept 15000"},
		{name: "slow/redis-maintenance-bull", pkg: clients, pattern: tests("MaintenanceOfBull"), flags: "-kept 15000"},
		{name: "slow/redis-maintenance-others", pkg: clients, pattern: tests("MaintenanceOfRQ", "MaintenanceOfSidekiq"), flags: "-kept 5000"},
		{name: "slow/redis-jobs", pkg: clients, pattern: tests("EveryJobArrivesOnce")},
		{name: "slow/redis-history-checker", pkg: clients, pattern: "^TestHistoryCheckerFinds"},
		{name: "slow/redis-budget", pkg: clients, pattern: tests("BudgetServesEveryone")},
		{name: "slow/redis-budget-checker", pkg: clients, pattern: "^TestBudgetCheckerFinds"},
		{name: "slow/console", pkg: server, pattern: "^TestVisit"},
		{name: "slow/bootstraps", pkg: server, pattern: tests("ManyRandomBootstraps")},
		{name: "slow/gateway", pkg: server, pattern: tests("GatewayFindsAClusterThatHasMoved")},
		{name: "slow/kubernetes", pkg: server, pattern: "^Test(Chart|KubernetesServiceAccounts)"},
		{name: "slow/gateway-after-restore", pkg: "examples/server", pattern: tests("GatewayJoinsAReplacedCluster")},
		{name: "slow/pods-checker", pkg: "internal/test/pods", pattern: tests("CheckerFindsAWeakenedCluster")},
		{name: "slow/payments-on-volumes", pkg: "examples/payments", pattern: tests("PaymentsOnVolumes")},
		{name: "slow/payments-on-transient-pods", pkg: "examples/payments", pattern: tests("PaymentsOnTransientPods")},
		{name: "slow/payments-restore", pkg: "examples/payments", pattern: tests("PaymentsThroughARestore")},
		{name: "slow/payments-new-indexes", pkg: "examples/payments", pattern: tests("NewVersionBuildsIndexes")},
		{name: "slow/payments-manifests", pkg: "examples/payments", pattern: tests("ManifestsOnTheControlPlane")},
		{name: "slow/dead-share", pkg: server, pattern: "OnADeadShare$"},
		{name: "slow/dead-share-tls", pkg: "internal/programs/server/apitls", pattern: "OnADeadShare$"},
		{name: "slow/api-without-replicas", pkg: api, pattern: tests("ContractWithoutReplicas")},
		{name: "slow/api", pkg: api, pattern: tests("SameProgramWithReadLeases", "StandbyMemoryIsBounded", "RestoreArchiveOfManySmallObjects", "HistoryDecodesNoSegmentsAhead")},
		{name: "slow/large-index", pkg: api, pattern: tests("LargeIndexOnOneNode")},
		{name: "slow/large-index-cluster", pkg: api, pattern: tests("LargeIndexOnThreeNodes")},
		{name: "slow/load-balancer", pkg: "internal/test/endtoend", pattern: tests("LoadBalancerLeavesOutABrokenServer")},
		{name: "slow/diagnosis", pkg: "internal/test/endtoend", pattern: tests("LostLargePacketsAreNamed", "StaleRecordsAreNamed", "CanStopKnowsTheFilesOfTheServer")},
		{name: "slow/hangs", pkg: faults, pattern: tests("HangOfALeader", "HangOfEachRead")},
		{name: "slow/runbooks", pkg: sites, pattern: tests("RunbooksWithS3", "BoundWithS3")},
		{name: "slow/switchovers", pkg: sites, pattern: tests("SwitchoverWithDirectoryEncrypted", "SwitchoverWithS3", "SwitchoverWithS3Encrypted")},
		{name: "slow/sites-six-nodes", pkg: sites, pattern: tests("OperatorOnSixNodes", "RemovalOnSixNodes")},
		{name: "slow/bound-removal", pkg: sites, pattern: tests("BoundIsRemovedByTheManual", "ArchiveIsGivenUpByTheManual", "RemovalInTheWrongOrder")},
		{name: "slow/virus-scanner", pkg: "internal/test/systems", pattern: tests("BesideAVirusScanner")},
		{name: "slow/shared-certificate", pkg: "internal/node", pattern: tests("ServerNameIsTurnedOnAndOffNodeByNode")},
		{name: "slow/replication", pkg: "replication", pattern: tests("DeposedLeadersShowNothingOld", "PaymentsPassABatchThatWaitsForAView")},
	}
}

// slowHarnessRows is slowRows for the harness.
func slowHarnessRows() []row {
	slow := func(name string, names ...string) row {
		return row{name: "slow/" + name, pkg: harness, pattern: tests(names...)}
	}
	return []row{
		slow("hot-keys", "HotAccountsOnASlowNetwork", "CrowdOnOneHotKey", "BankWithOneHotAccount", "ListsWithOneHotCounter"),
		slow("payments", "PipelinedTransfers", "PaymentsDuringReport", "GuardedPaymentsAreStrictlySerializable"),
		slow("shapes", "CommonShapesKeepTheirRate", "ConnectedAccountsAgreeOnAnAnchor"),
		slow("standby", "TwentySwitchovers", "StandbyLag"),
		slow("followed-bank", "BankIsFollowedToSixNodesAndBack", "BankIsRestoredToRandomVersions"),
		slow("founding", "FoundedAtOnce"),
		slow("disks", "FrozenFollower", "FullDiskWhileSmallFilesChange"),
		slow("verdicts-each-fault", "VerdictsUnderEachFault"),
		slow("verdicts-without-faults", "VerdictsWithoutFaults", "OverloadedNodesStayReady"),
	}
}

// checkRows has the checks that are not Go tests, and runs each benchmark briefly to see that it works.
func checkRows() []row {
	stage := func(name, stage string, env ...string) row {
		return row{name: "check/" + name, kind: ciStage, pkg: ".ci", pattern: stage, env: env}
	}
	return []row{
		stage("workflows", "workflows"),
		stage("linux-arm64", "systems", "ONLY_SYSTEM=linux/arm64"),
		stage("darwin-arm64", "systems", "ONLY_SYSTEM=darwin/arm64"),
		stage("windows-amd64", "systems", "ONLY_SYSTEM=windows/amd64"),
		stage("peers", "peers"),
		stage("newest-dependencies", "newest"),
		stage("newest-prometheus", "prometheus"),
		stage("benchmarks", "bench"),
		{name: "check/raft-benchmark", pkg: "replication", pattern: tests("RaftBench"), flags: "-raftbench -raftbenchfor 1s -raftbenchonly /30/"},
		// Encrypted/Get/files is left out, because it loads for 20 s first.
		{
			name: "check/benchmark-table", pkg: api, pattern: tests("BenchTable"),
			flags: "-benchtable -benchfor 20ms -benchrepeats 1 -benchonly Put|^Get/|Get/(un)?cached|Scan|Open|Rotate|Verify|Revoke|Memory",
		},
		{name: "check/cluster-measurements", pkg: harness, pattern: "^TestMeasure", flags: "-measure -measurebytes 67108864 -measureholds 16777216"},
	}
}
