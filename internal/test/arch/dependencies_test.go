package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestDependencies: the page for those who have to approve modules names all that package cache
// links, and no others.
func TestDependencies(t *testing.T) {
	root := moduleRoot(t)
	list := exec.Command("go", "list", "-deps", "-f", "{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}", ".")
	list.Dir = root
	list.Env = append(os.Environ(), "CGO_ENABLED=1") // which links one more
	out, err := list.Output()
	if err != nil {
		t.Fatal(err)
	}
	linked := strings.Fields(string(out))
	slices.Sort(linked)
	linked = slices.Compact(linked)
	text, err := os.ReadFile(filepath.Join(root, "docs", "dependencies.md"))
	if err != nil {
		t.Fatal(err)
	}
	var named []string
	for _, row := range regexp.MustCompile("(?m)^\\| (`.*?) \\|").FindAllStringSubmatch(string(text), -1) {
		for name := range strings.SplitSeq(row[1], ", ") {
			name = strings.Trim(name, "`")
			if host, _, _ := strings.Cut(name, "/"); !strings.Contains(host, ".") {
				name = "github.com/" + name
			}
			named = append(named, name)
		}
	}
	slices.Sort(named)
	if !slices.Equal(linked, named) {
		for _, m := range append(slices.Clone(linked), named...) {
			if !slices.Contains(linked, m) || !slices.Contains(named, m) {
				t.Errorf("%s: linked %v, in docs/dependencies.md %v", m, slices.Contains(linked, m), slices.Contains(named, m))
			}
		}
	}
}
