package main

import (
	"fmt"
	"slices"
)

// Packages with many rows.
const (
	api     = "internal/test/api"
	clients = "internal/programs/redis/clients"
	faults  = "internal/test/faults"
	harness = "internal/test/harness"
	server  = "internal/programs/server"
	sites   = "internal/test/sites"
)

// The commits of releases.
const (
	previousRelease = "23d6bb0d" // 0.6.0
	release050      = "f1b3188b" // its clusters have format 7
	release020      = "057db2ad" // its clusters have format 4
)

// allRows returns the table.
func allRows() []row {
	return slices.Concat(campaignRows(), upgradeRows(), compareRows(), raceRows(), emulatedRows())
}

// upgradeRows upgrades clusters and pairs of sites node by node from the previous release, and rolls them back.
func upgradeRows() []row {
	upgrade := func(name, pkg, test, oldest string) row {
		return row{name: "upgrade/" + name, pkg: pkg, pattern: tests(test), earlier: previousRelease, oldest: oldest}
	}
	return []row{
		upgrade("rolling", server, "Upgrade", ""),
		upgrade("rolling-at-format-4", server, "Upgrade", release020),
		upgrade("rolling-at-format-7", server, "Upgrade", release050),
		upgrade("refused-0.2.0", server, "OlderReleaseIsRefused", release020),
		upgrade("refused-0.5.0", server, "OlderReleaseIsRefused", release050),
		upgrade("rollback", server, "RollbackFinalizeAndRestore", ""),
		upgrade("session", "internal/test/released/session", "SessionWithARelease", ""),
		upgrade("tables", server, "TablesAreGuardedThroughEveryInterface", ""),
		upgrade("sites", sites, "UpgradeOfAPair", ""),
		upgrade("bound", sites, "RemovalWithTheLastRelease", ""),
	}
}

// compareRows runs the same calls against this code and the latest release.
func compareRows() (rows []row) {
	const pkg = "internal/test/compare"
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
			flags := fmt.Sprintf("-previous %s -nodes %d", previousRelease, nodes)
			rows = append(rows, row{name: fmt.Sprintf("compare/%s/%d", part.name, nodes), pkg: pkg, pattern: tests(part.test), flags: flags})
		}
	}
	return rows
}

// raceRows runs clients against a server with the race detector.
func raceRows() []row {
	return []row{
		{name: "race/redis-histories", kind: racingServer, pkg: clients, pattern: tests("ConcurrentHistoriesAreLinearizable") + "/^1_"},
		{name: "race/redis-budget", kind: racingServer, pkg: clients, pattern: tests("BudgetServesEveryone") + "/^few$"},
	}
}

// emulatedRows runs the tests of the public API, of released directories, and of what differs between systems, on arm64.
func emulatedRows() (rows []row) {
	for _, pkg := range []string{api, ".", "internal/base/errno", "internal/test/released", "internal/test/systems"} {
		// The skipped test starts its own program, which needs the kernel's help here.
		rows = append(rows, row{name: "arm64/" + pkg, kind: emulated, pkg: pkg, skip: tests("Guest")})
	}
	return rows
}
