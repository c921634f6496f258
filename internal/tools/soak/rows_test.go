package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const root = "../../.."

var generate = flag.Bool("generate", false, "rewrite the list of campaigns in the manual")

// sourcePackage is what the tests need to know of a directory.
type sourcePackage struct {
	startsGoroutines bool
	hasTests         bool
	fuzzTargets      []string
	flags            map[string]string // the name of the flag, by its variable
	tests            map[string]*ast.FuncDecl
}

// readModule parses the packages of the main module.
func readModule(t *testing.T) map[string]*sourcePackage {
	packages := map[string]*sourcePackage{}
	err := fs.WalkDir(os.DirFS(root), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		if entry.IsDir() {
			_, noModule := os.Stat(filepath.Join(root, name, "go.mod"))
			if noModule == nil || entry.Name()[0] == '.' || slices.Contains([]string{"testdata", "bin", "build"}, entry.Name()) {
				return fs.SkipDir
			}
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		dir := filepath.ToSlash(filepath.Dir(name))
		if packages[dir] == nil {
			packages[dir] = &sourcePackage{flags: map[string]string{}, tests: map[string]*ast.FuncDecl{}}
		}
		packages[dir].add(file, strings.HasSuffix(name, "_test.go"))
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func (p *sourcePackage) add(file *ast.File, isTest bool) {
	p.hasTests = p.hasTests || isTest
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.GoStmt:
			p.startsGoroutines = p.startsGoroutines || !isTest
		case *ast.CallExpr:
			if !isTest && calls(node, "Go") {
				p.startsGoroutines = true
			}
		case *ast.ValueSpec:
			p.addFlags(node)
		case *ast.FuncDecl:
			if name := node.Name.Name; isTest && strings.HasPrefix(name, "Test") {
				p.tests[name] = node
			} else if isTest && strings.HasPrefix(name, "Fuzz") {
				p.fuzzTargets = append(p.fuzzTargets, name)
			}
		}
	}
}

func (p *sourcePackage) addFlags(spec *ast.ValueSpec) {
	for i, value := range spec.Values {
		call, isCall := value.(*ast.CallExpr)
		if !isCall || len(call.Args) != 3 || !calls(call, "Bool", "Int", "Int64", "Uint64", "String", "Duration") {
			continue
		}
		if literal, ok := call.Args[0].(*ast.BasicLit); ok {
			p.flags[spec.Names[i].Name], _ = strconv.Unquote(literal.Value) // the parser has checked it
		}
	}
}

// calls reports whether a node contains a call of a method, or of another package's function, with one of the names.
func calls(node ast.Node, names ...string) bool {
	for inner := range ast.Preorder(node) {
		if call, isCall := inner.(*ast.CallExpr); isCall {
			if selector, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(names, selector.Sel.Name) {
				return true
			}
		}
	}
	return false
}

// gatingFlags returns the flags on which it depends whether a test skips itself.
func (p *sourcePackage) gatingFlags(test *ast.FuncDecl) (flags []string) {
	for node := range ast.Preorder(test) {
		condition, isIf := node.(*ast.IfStmt)
		if !isIf || !calls(condition.Body, "Skip", "Skipf", "SkipNow") {
			continue
		}
		for operand := range ast.Preorder(condition.Cond) {
			if variable, ok := operand.(*ast.Ident); ok && p.flags[variable.Name] != "" {
				flags = append(flags, "-"+p.flags[variable.Name])
			}
		}
	}
	return flags
}

// selection is a row, and the functions that it runs.
type selection struct {
	row
	functions []string
}

// selectionsIn returns the rows of a package.
func selectionsIn(t *testing.T, dir string, rows []row) (all []selection) {
	for _, r := range rows {
		if r.pkg != dir {
			continue
		}
		functions, err := r.selected(root)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, selection{r, functions})
	}
	return all
}

// runs reports whether the row runs a function with some flags set.
func (r selection) runs(function string, flags ...string) bool {
	given := strings.Fields(r.flags)
	if r.release != "" {
		given = append(given, "-earlier")
	}
	missing := func(flag string) bool { return !slices.Contains(given, flag) }
	return slices.Contains(r.functions, function) && !slices.ContainsFunc(flags, missing)
}

// uncovered returns the tests, fuzz targets and packages that need a row and have none.
func uncovered(t *testing.T, packages map[string]*sourcePackage, table []row) (missing []string) {
	// These write the golden files of a new release, and check nothing.
	generators := []string{"TestWrite", "TestWriteContinuousBackups", "TestWriteSites"}
	for dir, p := range packages {
		rows := selectionsIn(t, dir, table)
		for name, test := range p.tests {
			flags := p.gatingFlags(test)
			needsRow := calls(test, "RowOnly") || len(flags) > 0
			isGenerator := dir == "internal/test/released" && slices.Contains(generators, name)
			runsWhole := func(r selection) bool {
				runsRowTests := r.kind == plain || r.kind == withHangs
				return runsRowTests && !strings.Contains(r.pattern, "/") && r.runs(name, flags...)
			}
			if needsRow && !isGenerator && !slices.ContainsFunc(rows, runsWhole) {
				missing = append(missing, dir+"."+name)
			}
		}
		for _, name := range p.fuzzTargets {
			if !slices.ContainsFunc(rows, func(r selection) bool { return r.kind == fuzzing && r.runs(name) }) {
				missing = append(missing, dir+"."+name)
			}
		}
		hasRaceRow := slices.ContainsFunc(rows, func(r selection) bool { return r.kind == underRace })
		if p.startsGoroutines && p.hasTests && !hasRaceRow {
			missing = append(missing, dir+" under the race detector")
		}
	}
	return missing
}

// TestEverySkippedTestHasARow also removes single rows, and requires that it notices.
func TestEverySkippedTestHasARow(t *testing.T) {
	packages := readModule(t)
	for _, name := range uncovered(t, packages, allRows()) {
		t.Errorf("no row runs %s", name)
	}
	for name, want := range map[string]string{
		"slow/tpcc":                "internal/programs/loadgen/tpcc.TestNodesJoinAndLeaveUnderLoad",
		"campaign/power-real":      "internal/test/systems.TestPowerLoss",
		"upgrade/2142add/counters": "examples/server.TestAddWaitsForTheUpgrade",
		"fuzz/security":            "security.Fuzz",
		"race/internal/mux":        "internal/mux under the race detector",
	} {
		rows := allRows()
		dir := rows[slices.IndexFunc(rows, func(r row) bool { return r.name == name })].pkg
		rows = slices.DeleteFunc(rows, func(r row) bool { return r.name == name })
		found := uncovered(t, map[string]*sourcePackage{dir: packages[dir]}, rows)
		if !slices.ContainsFunc(found, func(missing string) bool { return strings.HasPrefix(missing, want) }) {
			t.Errorf("without the row %s, the check finds %q", name, found)
		}
	}
}

func TestRowsAreValid(t *testing.T) {
	packages, seen := readModule(t), map[string]bool{}
	script, err := os.ReadFile(filepath.Join(root, ".ci", "run"))
	if err != nil {
		t.Fatal(err)
	}
	for _, r := range allRows() {
		if seen[r.name] || r.limit <= 0 || r.limit > maxLimit {
			t.Errorf("%s: the name is used twice, or the limit %v is out of range", r.name, r.limit)
		}
		seen[r.name] = true
		if r.kind == ciStage {
			if !strings.Contains(string(script), "\nstage_"+r.pattern+"()") {
				t.Errorf("%s: .ci/run has no stage %s", r.name, r.pattern)
			}
			continue
		}
		if selected, err := r.selected(root); err != nil || len(selected) == 0 {
			t.Errorf("%s selects no test: %v", r.name, err)
			continue
		}
		declared := map[string]bool{}
		for _, name := range packages[r.pkg].flags {
			declared["-"+name] = true
		}
		for word := range strings.FieldsSeq(r.flags) {
			ofPackageTesting := strings.HasPrefix(word, "-test.") && flag.Lookup(word[1:]) != nil
			if strings.HasPrefix(word, "-") && !declared[word] && !ofPackageTesting {
				t.Errorf("%s: package %s has no flag %s", r.name, r.pkg, word)
			}
		}
	}
}

func TestManualListsTheCampaigns(t *testing.T) {
	const begin, end = "<!-- generated: campaigns -->\n", "\n<!-- end: campaigns -->"
	var want strings.Builder
	for _, s := range campaignSections() {
		fmt.Fprintf(&want, "\n### %s\n\n| Campaign | Workload and faults | Checks |\n|---|---|---|\n", s.title)
		for _, c := range s.campaigns {
			fmt.Fprintf(&want, "| %s | %s | %s |\n", c.name, c.workload, c.checks)
		}
	}
	path := filepath.Join(root, "docs", "reliability.md")
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), begin)
	got, after, found := strings.Cut(rest, end)
	switch {
	case !found:
		t.Fatalf("%s lacks the markers %q and %q", path, begin, end)
	case *generate:
		if err := os.WriteFile(path, []byte(before+begin+want.String()+end+after), 0o644); err != nil {
			t.Fatal(err)
		}
	case got != want.String():
		t.Errorf("%s is out of date; run this test with -generate", path)
	}
}
