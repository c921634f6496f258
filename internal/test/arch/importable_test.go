package arch

import (
	"fmt"
	"slices"
	"strings"
)

// importable lists the released packages that other modules can import. Each is frozen, so the list must not grow.
var importable = []string{
	".",
	"cluster",
	"examples/accounts",
	"examples/childprocess",
	"examples/client",
	"examples/flagvalue",
	"examples/loadgen/load",
	"examples/loadgen/tpcc",
	"examples/memory",
	"examples/proxied",
	"examples/resp",
	"examples/resp/collection",
	"examples/roles",
	"examples/server/admintoken",
	"examples/server/apitls",
	"examples/server/auditflags",
	"examples/server/backuproot",
	"examples/server/configfile",
	"examples/server/console",
	"examples/server/durable",
	"examples/server/heapfloor",
	"examples/server/history",
	"examples/server/instruments",
	"examples/server/limit",
	"examples/server/logbook",
	"examples/server/mount",
	"examples/server/proxies",
	"examples/server/seeds",
	"examples/server/strictjson",
	"examples/server/watchpage",
	"examples/server/webhook",
	"examples/sessions",
	"metrics",
	"replication",
	"security",
	"security/audit",
	"shard",
	"storage",
	"storage/s3",
}

// checkImportable reports a new package that other modules could import.
func checkImportable(files []*file) (faults []string) {
	for _, f := range files {
		isLibrary := !f.test && f.syntax.Name.Name != "main"
		isInternal := slices.Contains(strings.Split(f.pkg, "/"), "internal")
		if isLibrary && !isInternal && !slices.Contains(importable, f.pkg) {
			faults = append(faults, fmt.Sprintf("%s: other modules could import %s; move it into an internal folder", f.path, f.pkg))
		}
	}
	return faults
}
