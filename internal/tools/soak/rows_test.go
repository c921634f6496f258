package main

import (
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const root = "../../.."

var generate = flag.Bool("generate", false, "rewrite the list of campaigns in the manual")

// sourcePackage is what the tests need to know of a directory.
type sourcePackage struct {
	flags map[string]string // the name of the flag, by its variable
	tests map[string]*ast.FuncDecl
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
		if !strings.HasSuffix(name, "_test.go") {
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
		packages[dir].add(file)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return packages
}

func (p *sourcePackage) add(file *ast.File) {
	for node := range ast.Preorder(file) {
		switch node := node.(type) {
		case *ast.ValueSpec:
			p.addFlags(node)
		case *ast.FuncDecl:
			if name := node.Name.Name; strings.HasPrefix(name, "Test") {
				p.tests[name] = node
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

// selected returns the tests of its package that a row runs, wholly or in part.
func (r row) selected(p *sourcePackage) (names []string) {
	topLevel, _, _ := strings.Cut(r.pattern, "/")
	for name := range p.tests {
		if regexp.MustCompile(topLevel).MatchString(name) {
			names = append(names, name)
		}
	}
	return names
}

// givenFlags returns the words that the test program gets from the row.
func (r row) givenFlags() []string {
	given := strings.Fields(r.flags)
	if r.earlier != "" {
		given = append(given, "-earlier")
	}
	if r.oldest != "" {
		given = append(given, "-oldest")
	}
	return given
}

// uncovered returns the tests that skip themselves without a flag, which no row gives them.
func uncovered(packages map[string]*sourcePackage, rows []row) (missing []string) {
	// These write the golden files of a new release, and check nothing.
	generators := []string{"TestWrite", "TestWriteContinuousBackups", "TestWriteSites"}
	for dir, p := range packages {
		for name, test := range p.tests {
			flags := p.gatingFlags(test)
			runsIt := func(r row) bool {
				lacks := func(flag string) bool { return !slices.Contains(r.givenFlags(), flag) }
				return r.pkg == dir && slices.Contains(r.selected(p), name) && !slices.ContainsFunc(flags, lacks)
			}
			isGenerator := dir == "internal/test/released" && slices.Contains(generators, name)
			if len(flags) > 0 && !isGenerator && !slices.ContainsFunc(rows, runsIt) {
				missing = append(missing, dir+"."+name)
			}
		}
	}
	return missing
}

// TestEverySkippedTestHasARow also removes single rows, and requires that it notices.
func TestEverySkippedTestHasARow(t *testing.T) {
	packages := readModule(t)
	for _, name := range uncovered(packages, allRows()) {
		t.Errorf("no row runs %s", name)
	}
	for name, want := range map[string]string{
		"campaign/power-real": "internal/test/systems.TestPowerLoss",
		"upgrade/rollback":    "internal/programs/server.TestRollbackFinalizeAndRestore",
	} {
		found := uncovered(packages, slices.DeleteFunc(allRows(), func(r row) bool { return r.name == name }))
		if !slices.ContainsFunc(found, func(missing string) bool { return strings.HasPrefix(missing, want) }) {
			t.Errorf("without the row %s, the check finds %q", name, found)
		}
	}
}

func TestRowsAreValid(t *testing.T) {
	packages, seen := readModule(t), map[string]bool{}
	for _, r := range allRows() {
		if seen[r.name] {
			t.Errorf("%s: the name is used twice", r.name)
		}
		seen[r.name] = true
		p := packages[r.pkg]
		if p == nil || len(r.selected(p)) == 0 {
			t.Errorf("%s selects no test", r.name)
			continue
		}
		declared := slices.Collect(maps.Values(p.flags))
		for word := range strings.FieldsSeq(r.flags) {
			name, isFlag := strings.CutPrefix(word, "-")
			ofPackageTesting := strings.HasPrefix(name, "test.") && flag.Lookup(name) != nil
			if isFlag && !slices.Contains(declared, name) && !ofPackageTesting {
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
