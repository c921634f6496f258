package arch

import (
	"fmt"
	"slices"
	"strings"
)

// promised lists the packages whose API the README promises, and examples/memory, whose Budget they expose.
// internal/tools/apicheck compares them with the previous release.
var promised = []string{".", "examples/client", "examples/memory", "examples/resp", "examples/sessions", "security", "security/audit", "storage/s3"}

// unstable lists the other packages that another module could import. Their comments must contain unstableNote.
var unstable = []string{"cluster", "metrics", "replication", "shard", "storage"}

const unstableNote = "not a stable API"

// checkImportable reports a new package that other modules could import, and an unstable one that does not say so.
func checkImportable(files []*file) (faults []string) {
	for _, f := range files {
		isLibrary := !f.test && f.syntax.Name.Name != "main"
		isInternal := slices.Contains(strings.Split(f.pkg, "/"), "internal")
		switch {
		case !isLibrary, isInternal, slices.Contains(promised, f.pkg):
		case !slices.Contains(unstable, f.pkg):
			faults = append(faults, fmt.Sprintf("%s: other modules could import %s; move it into an internal folder", f.path, f.pkg))
		case f.syntax.Doc != nil && !strings.Contains(f.syntax.Doc.Text(), unstableNote):
			faults = append(faults, fmt.Sprintf("%s: the package comment must say that it is %s", f.path, unstableNote))
		}
	}
	return faults
}
