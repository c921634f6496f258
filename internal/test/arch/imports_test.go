package arch

import (
	"fmt"
	"slices"
	"strings"
)

// layers lists the packages of the product from the bottom to the top. A
// package may import those of lower layers, never its own or a higher one.
// Packages that do not exist yet are in it because their place is decided.
var layers = [][]string{
	{"internal/poison"},
	{"internal/alertkind", "internal/backoff", "internal/cmdline", "internal/errno", "internal/jsonnumber", "internal/leasefault", "internal/outside", "internal/timetext", "internal/wire"},
	{"internal/base"},
	{"internal/callopt", "internal/keytext", "internal/pathcheck"},
	{"internal/diskio", "internal/keyenc", "internal/mux"},
	{"internal/cryptfs"},
	{"shard", "security", "security/audit", "metrics", "internal/access", "internal/backups", "internal/diagnosis", "internal/eviction"},
	{"internal/renewal"},
	{"storage", "internal/alerting"},
	{"replication", "internal/archiver"},
	{"internal/indexes"},
	{"cluster", "internal/archivequery", "internal/standby"},
	{"internal/node"},
	{".", "storage/s3"},
	{"examples"},
}

// parts lists the packages inside a package of layers, which share its layer.
// They may be imported by the tree they belong to only. Whether they import
// one another is the tree's own business; Go forbids cycles.
var parts = map[string][]string{
	"storage": {"storage/internal/archive", "storage/internal/readcache", "storage/internal/records", "storage/internal/scancache", "storage/internal/stream"},
	"replication": {
		"replication/internal/changes", "replication/internal/consistency", "replication/internal/inflight", "replication/internal/kvfsm", "replication/internal/logentry", "replication/internal/logstore",
		"replication/internal/lease", "replication/internal/raftnode", "replication/internal/reads", "replication/internal/recovery",
		"replication/internal/sololog", "replication/internal/transport",
	},
	"cluster": {
		"cluster/internal/bootstrap", "cluster/internal/catalog", "cluster/internal/gossip",
		"cluster/internal/peer", "cluster/internal/placement", "cluster/internal/slowness",
	},
	"internal/node": {"internal/node/internal/backupjobs", "internal/node/internal/credentials", "internal/node/internal/journal"},
	"examples": {
		"examples/resp", "examples/resp/collection", "examples/resp/internal/proto", "examples/resp/internal/script",
		"examples/internal/archiveurl", "examples/internal/compactjson", "examples/internal/dist", "examples/internal/httperr", "examples/internal/evictflag", "examples/internal/identity", "examples/internal/keycommand", "examples/internal/socket", "examples/cachectl/internal/transfer",
		"examples/quickstart", "examples/readthrough", "examples/bank", "examples/server", "examples/cachectl", "examples/loadgen", "examples/loadgen/load",
		"examples/loadgen/report", "examples/loadgen/tpcc", "examples/server/heapfloor",
		"examples/accounts", "examples/memory", "examples/client", "examples/childprocess", "examples/flagvalue", "examples/monitoring", "examples/server/configfile", "examples/server/logbook", "examples/server/history", "examples/server/webhook", "examples/server/console", "examples/server/limit", "examples/server/mount", "examples/server/strictjson",
		"examples/payments", "examples/proxied", "examples/roles", "examples/sessions", "examples/server/admintoken", "examples/server/apitls", "examples/server/auditflags", "examples/server/backuproot", "examples/server/durable", "examples/server/instruments", "examples/server/proxies", "examples/server/seeds", "examples/server/watchpage",
	},
}

// forbidden lists imports that the layers would allow. The reason is shown.
var forbidden = []struct{ from, to, why string }{
	{"cluster", "storage", "data moves between nodes only through replication"},
	{"storage", "security", "the store knows no principals"},
	{"storage", "metrics", "the store is observed from above"},
	{"storage", "shard", "the store is told the shard"},
	{"examples", "internal", "an example shows what a user can write"},
	{"examples", "storage", "an example shows what a user can write"},
	{"examples", "replication", "an example shows what a user can write"},
	{"examples", "cluster", "an example shows what a user can write"},
}

// sharedTypes lists the examples that import the shared types directly. Importing package cache would make
// every HTTP caller link the storage and raft engines.
var sharedTypes = map[string][]string{
	"examples/client":           {"internal/backoff", "internal/base", "internal/callopt"},
	"examples/internal/httperr": {"internal/base"},
	"examples/memory":           {"internal/base"}, // for the limit of a MultiGet
	"examples/internal/dist":    {"internal/base"},

	// The programs read and print times as ParseRestoreTarget reads them, and keys as the diagnosis prints them.
	"examples/cachectl":                   {"internal/keytext", "internal/timetext"},
	"examples/cachectl/internal/transfer": {"internal/keytext", "internal/timetext"},
	"examples/internal/evictflag":         {"internal/keytext"},

	// The server does so too. It also lists a disk that may hang, and checks its directories before the cache opens them.
	"examples/server": {"internal/keytext", "internal/outside", "internal/pathcheck", "internal/timetext", "storage"},

	// The API's certificate is renewed like that of a node.
	"examples/server/apitls": {"internal/renewal"},

	// The programs wait and split command lines as the library does.
	"examples/loadgen/load":        {"internal/backoff"},
	"examples/server/webhook":      {"internal/alertkind", "internal/backoff"}, // alertkind: it labels and shares alerts
	"examples/internal/identity":   {"internal/backoff"},
	"examples/internal/keycommand": {"internal/cmdline"},

	// Tests overwrite the buffers that the ports reuse. WATCH needs write marks, which are not public.
	"examples/resp":                {"internal/backoff", "internal/base", "internal/callopt", "internal/poison"},
	"examples/resp/internal/proto": {"internal/poison"},
}

// testOnly lists packages that serve tests. They may import anything, and only
// tests, they themselves and their borrowers may import them.
var testOnly = []string{
	"internal/test/arch", "internal/test/cachetest", "internal/childprocess", "internal/test/faults", "internal/test/harness", "internal/test/metamorphic", "internal/test/pods", "internal/test/systems", "internal/test/sites", "internal/test/testkit", "internal/test/testkit/faultnet",
	"replication/internal/logtest",
	"cluster/internal/catalogtest",
	"internal/test/identitytest", "internal/test/machinetest", "internal/test/servertest", "internal/test/s3test", "internal/test/kubetest", "internal/test/podtest", "internal/test/soak",
	"internal/test/compare", "internal/test/compare/embedded",
}

// borrowers lists the other packages that import one of testOnly.
var borrowers = map[string]string{
	"examples/childprocess": "internal/childprocess", // examples start processes as tests do
}

// owners lists the third-party modules and the trees that may import them
// outside tests; "*" stands for all.
var owners = map[string][]string{
	"github.com/cespare/xxhash/v2":            {"*"},
	"github.com/cockroachdb/pebble/v2":        {"storage", "replication/internal/logstore", "replication/internal/raftnode", "internal/diskio", "internal/cryptfs"},
	"github.com/HdrHistogram/hdrhistogram-go": {"examples"},
	"github.com/lni/dragonboat/v4":            {"replication"},
	"github.com/yuin/gopher-lua":              {"examples/resp/internal/script"},
	"github.com/tinylib/msgp":                 {"examples/resp/internal/script"},
	"github.com/lni/vfs":                      {"replication"},
	"github.com/hashicorp/memberlist":         {"cluster"},
	"github.com/hashicorp/go-msgpack/v2":      {"cluster"}, // the encoding of memberlist
	"github.com/prometheus/client_golang":     {"metrics", "examples"},
	"golang.org/x/sync":                       {"*"},
	"github.com/gomodule/redigo":              {"examples/cachectl"},
	"golang.org/x/text":                       {"examples/cachectl"},
	"github.com/coreos/go-oidc/v3":            {"examples/internal/identity"},
	"github.com/go-jose/go-jose/v4":           {"examples/internal/identity"},
	"github.com/spf13/cobra":                  {"examples/cachectl"},
	"github.com/spf13/pflag":                  {"examples/cachectl"},
	"github.com/prometheus/procfs":            {"examples"},
	"golang.org/x/sys":                        {"storage", "security", "internal/mux", "examples"},
	"go.yaml.in/yaml/v3":                      {"examples"},
	"gopkg.in/yaml.v3":                        {"examples"},
	"github.com/klauspost/compress":           {"storage", "replication", "cluster", "internal/archiver"},
	"golang.org/x/crypto":                     {"security", "examples/internal/dist"},
	"github.com/minio/minio-go/v7":            {"storage/s3"},
	"gopkg.in/ini.v1":                         {"storage/s3"}, // the parser of minio-go for AWS profiles
	"golang.org/x/time":                       {"*"},
}

// interfacesOnly lists imports that are allowed to a package for the sake of
// the named identifiers.
var interfacesOnly = map[string]map[string][]string{
	"github.com/prometheus/client_golang/prometheus": {
		".":             {"Registerer"},
		"internal/node": {"Registerer"},
	},
}

// checkTable reports packages that are not in the tables.
func checkTable(files []*file) (faults []string) {
	seen := map[string]bool{}
	for _, f := range files {
		if seen[f.pkg] {
			continue
		}
		seen[f.pkg] = true
		if _, ok := layerOf(f.pkg); !ok && !slices.Contains(testOnly, f.pkg) && !onlyTests(files, f.pkg) {
			faults = append(faults, fmt.Sprintf("%s: package is not in the table of internal/test/arch; decide where it belongs", f.pkg))
		}
	}
	return faults
}

// onlyTests reports whether the directory has no product code, such as a
// directory of tests.
func onlyTests(files []*file, pkg string) bool {
	return !slices.ContainsFunc(files, func(f *file) bool { return f.pkg == pkg && !f.test })
}

// layerOf returns the layer of a package.
func layerOf(pkg string) (int, bool) {
	owner := pkg
	for tree, list := range parts {
		if slices.Contains(list, pkg) {
			owner = tree
		}
	}
	for i, layer := range layers {
		if slices.Contains(layer, owner) {
			return i, true
		}
	}
	return 0, false
}

// checkImports reports imports of this module that the tables do not allow.
func checkImports(files []*file) (faults []string) {
	for _, f := range files {
		if f.test || slices.Contains(testOnly, f.pkg) {
			continue
		}
		for _, p := range f.imports() {
			if to, ok := inModule(p); ok {
				if why := mayImport(f.pkg, to); why != "" {
					faults = append(faults, fmt.Sprintf("%s: %s may not import %s: %s", f.path, f.pkg, to, why))
				}
			}
		}
	}
	return faults
}

// mayImport returns why the package from may not import to, or "".
func mayImport(from, to string) string {
	if borrowers[from] == to || slices.Contains(sharedTypes[from], to) {
		return ""
	}
	if slices.Contains(testOnly, to) {
		return "only tests may"
	}
	fromLayer, ok1 := layerOf(from)
	toLayer, ok2 := layerOf(to)
	if !ok1 || !ok2 {
		return "one of them is not in the table"
	}
	if to == "storage/s3" { // public, unlike the rest of storage
		if under(from, "examples") {
			return ""
		}
		return "the library links no cloud SDK"
	}
	if sameTree(from, to) {
		return ""
	}
	for _, rule := range forbidden {
		if under(from, rule.from) && under(to, rule.to) {
			return rule.why
		}
	}
	for tree, list := range parts {
		if slices.Contains(list, to) && tree != "examples" {
			return "it belongs to " + tree
		}
	}
	if toLayer >= fromLayer {
		return "imports point from higher layers to lower ones"
	}
	return ""
}

// sameTree reports whether both belong to one entry of parts.
func sameTree(a, b string) bool {
	for tree := range parts {
		if under(a, tree) && under(b, tree) {
			return true
		}
	}
	return false
}

// checkOwners reports third-party imports outside their owner.
func checkOwners(files []*file) (faults []string) {
	for _, f := range files {
		if f.test || slices.Contains(testOnly, f.pkg) {
			continue
		}
		for _, p := range f.imports() {
			if first, _, _ := strings.Cut(p, "/"); !strings.Contains(first, ".") {
				continue // the standard library
			}
			if _, ok := inModule(p); ok {
				continue
			}
			if why := mayUse(f.pkg, p); why != "" {
				faults = append(faults, fmt.Sprintf("%s: %s imports %s: %s", f.path, f.pkg, p, why))
			}
		}
		faults = append(faults, checkInterfacesOnly(f)...)
	}
	return faults
}

// mayUse returns why the package may not import the third-party path, or "".
func mayUse(pkg, importPath string) string {
	if _, ok := interfacesOnly[importPath][pkg]; ok {
		return ""
	}
	module := ""
	for m := range owners {
		if under(importPath, m) && len(m) > len(module) {
			module = m
		}
	}
	if module == "" {
		return "no owner is listed in internal/test/arch; a new dependency is a decision"
	}
	if trees := owners[module]; !slices.Contains(trees, "*") && !underAny(pkg, trees) {
		return fmt.Sprintf("it belongs to %v", trees)
	}
	return ""
}
