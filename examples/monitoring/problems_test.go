package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base/alertkind"
	"github.com/distributedcache/cache/metrics"
)

// ruleOfProblem has the Prometheus rule for each problem of cachectl doctor that is not an alert of the same name.
var ruleOfProblem = map[string]string{
	"link_slow":          "ReplicaBehind", // or StandbyBehind: doctor names the link as the cause of that lag
	"not_serving":        "ShardWithoutLeader",
	"regroup_waits":      "RegroupWaits",
	"server_unreachable": "NodeDown",
	"zone_quorum":        "ZoneHoldsQuorum",
}

// parseSources returns the source files below dir, without the tests.
func parseSources(t *testing.T, dir string) (files []*ast.File) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		files = append(files, file)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// problemNames returns the names in calls that add a problem or set an alert, and in Problem literals.
func problemNames(files []*ast.File) (names []string) {
	constants := map[string]ast.Expr{}
	var found []ast.Expr
	for _, file := range files {
		ast.Inspect(file, func(n ast.Node) bool {
			if spec, ok := n.(*ast.ValueSpec); ok && len(spec.Values) == 1 {
				constants[spec.Names[0].Name] = spec.Values[0]
			}
			found = append(found, namesIn(n, file.Name.Name)...)
			return true
		})
	}
	for _, expr := range found {
		if name, ok := expr.(*ast.Ident); ok {
			expr = constants[name.Name]
		}
		if text, ok := expr.(*ast.BasicLit); ok && regexp.MustCompile(`^"[a-z_]+"$`).MatchString(text.Value) {
			names = append(names, strings.Trim(text.Value, `"`))
		}
	}
	return names
}

func namesIn(n ast.Node, pkg string) (names []ast.Expr) {
	switch n := n.(type) {
	case *ast.CallExpr:
		switch called := lastName(n.Fun); {
		case called == "add" && pkg == "diagnosis":
			return n.Args[1:2]
		case called == "add" && pkg == "identity", called == "SetAlert":
			return n.Args[:1]
		}
	case *ast.CompositeLit:
		for _, element := range n.Elts {
			if field, ok := element.(*ast.KeyValueExpr); ok && lastName(n.Type) == "Problem" && lastName(field.Key) == "Name" {
				names = append(names, field.Value)
			}
		}
	}
	return names
}

func lastName(expr ast.Expr) string {
	switch expr := expr.(type) {
	case *ast.Ident:
		return expr.Name
	case *ast.SelectorExpr:
		return expr.Sel.Name
	}
	return ""
}

// Nobody runs cachectl doctor at night, so monitoring must show everything that it can report.
func TestEveryProblemHasAnAlertOrMetric(t *testing.T) {
	names := slices.Concat(problemNames(parseSources(t, "../../internal/node/internal/diagnosis")), problemNames(parseSources(t, "../../internal/programs")))
	for _, kind := range alertkind.All() {
		names = append(names, kind.Name)
	}
	slices.Sort(names)
	names = slices.Compact(names)
	for _, name := range names {
		want := ruleOfProblem[name]
		if metrics.Rules()[name] == "" && !slices.ContainsFunc(rules(), func(r rule) bool { return r.Name == want }) {
			t.Errorf("doctor reports %s, which monitoring cannot see. Raise it as an alert and add it to internal/base/alertkind and prometheus-rules.yml, "+
				"or add a rule on a metric and list it in ruleOfProblem", name)
		}
	}
	for _, name := range []string{"storage_failed", "zone_quorum", "crl_missing", "server_unreachable"} {
		if !slices.Contains(names, name) {
			t.Errorf("the search of the source misses %s", name)
		}
	}
}
