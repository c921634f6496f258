package arch

import (
	"fmt"
	"slices"
	"strings"
)

// layers lists the packages of the product from the bottom to the top. A
// package may import those of lower layers, never its own or a higher one.
var layers = [][]string{
	{"internal/base/poison"},
	{"internal/base/alertkind", "internal/base/backoff", "internal/base/cmdline", "internal/base/errno", "internal/base/jsonnumber", "internal/base/leasefault", "internal/base/memorylimit", "internal/base/outside", "internal/base/timetext", "internal/base/wire"},
	{"internal/base"},
	{"internal/base/callopt", "internal/base/keytext", "internal/base/pathcheck"},
	{"internal/diskio", "internal/mux"},
	{"internal/cryptfs"},
	{"shard", "security", "security/audit", "metrics", "internal/access", "internal/backups", "internal/eviction"},
	{"internal/renewal"},
	{"storage", "internal/alerting"},
	{"replication", "internal/archiver"},
	{"internal/indexes"},
	{"cluster", "internal/archiver/archivequery"},
	{"internal/node"},
	{".", "storage/s3"},
}

// programs lists the trees above the library. They import one another freely, and use the library through libraryAPI.
var programs = []string{"examples", "internal/programs", "internal/tools/dist", "internal/tools/perfreport"}

// libraryAPI lists the packages of the library that every program may import.
var libraryAPI = []string{".", "security", "security/audit", "storage/s3", "metrics", "shard"}

// parts lists the packages inside a package of layers, which share its layer.
// They may be imported by the tree they belong to only. Whether they import
// one another is the tree's own business; Go forbids cycles.
var parts = map[string][]string{
	"storage": {"storage/internal/archive", "storage/internal/keyenc", "storage/internal/readcache", "storage/internal/records", "storage/internal/scancache", "storage/internal/stream"},
	"replication": {
		"replication/internal/changes", "replication/internal/consistency", "replication/internal/inflight", "replication/internal/kvfsm", "replication/internal/logentry", "replication/internal/logstore",
		"replication/internal/lease", "replication/internal/raftnode", "replication/internal/reads", "replication/internal/recovery",
		"replication/internal/sololog", "replication/internal/transport",
	},
	"cluster": {
		"cluster/internal/bootstrap", "cluster/internal/catalog", "cluster/internal/gossip",
		"cluster/internal/peer", "cluster/internal/placement", "cluster/internal/slowness",
	},
	"internal/node": {
		"internal/node/internal/backupjobs", "internal/node/internal/credentials", "internal/node/internal/diagnosis",
		"internal/node/internal/journal", "internal/node/internal/standby",
	},
}

// forbidden lists imports that the layers would allow. The reason is shown.
var forbidden = []struct{ from, to, why string }{
	{"cluster", "storage", "data moves between nodes only through replication"},
	{"storage", "security", "the store knows no principals"},
	{"storage", "metrics", "the store is observed from above"},
	{"storage", "shard", "the store is told the shard"},
}

// sharedTypes lists, by tree, the internal packages of the library that programs import. Importing package cache would make
// every HTTP caller link the storage and raft engines.
var sharedTypes = map[string][]string{
	"examples/client": {"internal/base", "internal/base/backoff", "internal/base/callopt"},
	"examples/memory": {"internal/base"}, // for the limit of a MultiGet
	"internal/tools":  {"internal/base"},

	// The programs wait, split command lines, and read and print keys and times as the library does.
	"internal/programs":                {"internal/base/backoff", "internal/base/cmdline", "internal/base/keytext", "internal/base/memorylimit", "internal/base/timetext"},
	"internal/programs/common/httperr": {"internal/base"},

	// The server labels alerts, lists a disk that may hang, checks its directories before the cache opens them, and renews its
	// certificate as a node does.
	"internal/programs/server": {"internal/base/alertkind", "internal/base/outside", "internal/base/pathcheck", "internal/renewal", "storage"},

	// Tests overwrite the buffers that the Redis port reuses. WATCH needs write marks, which are not public.
	"internal/programs/redis": {"internal/base", "internal/base/callopt", "internal/base/poison"},
}

// testOnly lists the trees that serve tests. They may import anything, and only tests and they themselves may import them.
var testOnly = []string{"internal/test", "internal/tools/soak", "internal/tools/apicheck", "replication/internal/logtest", "cluster/internal/catalogtest"}

// owners lists the third-party modules and the trees that may import them
// outside tests; "*" stands for all.
var owners = map[string][]string{
	"github.com/cespare/xxhash/v2":            {"*"},
	"github.com/cockroachdb/pebble/v2":        {"storage", "replication/internal/logstore", "replication/internal/raftnode", "internal/diskio", "internal/cryptfs"},
	"github.com/HdrHistogram/hdrhistogram-go": programs,
	"github.com/lni/dragonboat/v4":            {"replication"},
	"github.com/yuin/gopher-lua":              {"internal/programs/redis/script"},
	"github.com/tinylib/msgp":                 {"internal/programs/redis/script"},
	"github.com/lni/vfs":                      {"replication"},
	"github.com/hashicorp/memberlist":         {"cluster"},
	"github.com/hashicorp/go-msgpack/v2":      {"cluster"}, // the encoding of memberlist
	"github.com/prometheus/client_golang":     {"metrics", "examples", "internal/programs"},
	"golang.org/x/sync":                       {"*"},
	"github.com/gomodule/redigo":              {"internal/programs/cachectl"},
	"golang.org/x/text":                       {"internal/programs/cachectl"},
	"github.com/coreos/go-oidc/v3":            {"internal/programs/server/identity"},
	"github.com/go-jose/go-jose/v4":           {"internal/programs/server/identity"},
	"github.com/spf13/cobra":                  {"internal/programs/cachectl"},
	"github.com/spf13/pflag":                  {"internal/programs/cachectl"},
	"github.com/prometheus/procfs":            programs,
	"golang.org/x/sys":                        {"storage", "security", "internal/mux", "examples", "internal/programs"},
	"go.yaml.in/yaml/v3":                      programs,
	"gopkg.in/yaml.v3":                        programs,
	"github.com/klauspost/compress":           {"storage", "replication", "cluster", "internal/archiver"},
	"golang.org/x/crypto":                     {"security", "internal/tools/dist"},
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
		if _, ok := layerOf(f.pkg); !ok && !f.isProgram() && !underAny(f.pkg, testOnly) && !onlyTests(files, f.pkg) {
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
		if f.test || underAny(f.pkg, testOnly) {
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
	switch {
	case underAny(to, testOnly):
		return "only tests may"
	case underAny(from, programs):
		return programMayImport(from, to)
	case underAny(to, programs):
		return "the library imports no program"
	}
	fromLayer, ok1 := layerOf(from)
	toLayer, ok2 := layerOf(to)
	if !ok1 || !ok2 {
		return "one of them is not in the table"
	}
	if to == "storage/s3" {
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
		if slices.Contains(list, to) {
			return "it belongs to " + tree
		}
	}
	if toLayer >= fromLayer {
		return "imports point from higher layers to lower ones"
	}
	return ""
}

// programMayImport is mayImport for a package of a program.
func programMayImport(from, to string) string {
	if underAny(to, programs) || slices.Contains(libraryAPI, to) {
		return ""
	}
	for tree, shared := range sharedTypes {
		if under(from, tree) && slices.Contains(shared, to) {
			return ""
		}
	}
	return "a program shows what a user can write"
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
		if f.test || underAny(f.pkg, testOnly) {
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
