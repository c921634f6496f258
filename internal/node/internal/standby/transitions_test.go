package standby

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
)

// TestTransitions runs the files in testdata/transitions. A command is a transition, and prints the state that follows it.
// "start" takes a state as JSON, or begins with a site that has none. The flag -rewrite updates the results.
func TestTransitions(t *testing.T) {
	datadriven.Walk(t, "testdata/transitions", func(t *testing.T, path string) {
		var st state
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if err := transition(t, d, &st); err != nil {
				return "error: " + err.Error()
			}
			stored, err := decodeState(st.encode())
			if err != nil {
				t.Fatal(err)
			}
			return describeState(&stored)
		})
	})
}

func transition(t *testing.T, d *datadriven.TestData, st *state) error {
	var lineage, next, at uint64
	d.MaybeScanArgs(t, "lineage", &lineage)
	d.MaybeScanArgs(t, "next", &next)
	d.MaybeScanArgs(t, "at", &at)
	claim := archiver.Marker{Kind: archiver.MarkSuccessor, Lineage: uint32(lineage), Next: uint32(next), Version: base.Version(at)}
	switch d.Cmd {
	case "start":
		if *st = firstState(); d.Input != "" {
			return json.Unmarshal([]byte(d.Input), st)
		}
	case "demote":
		return st.demote()
	case "end-lineage":
		st.endLineage(claim.Lineage, claim.Version)
	case "finish-demotion":
		st.finishDemotion(base.RequestLimits{})
	case "resume":
		st.resume()
	case "yield":
		st.yieldTo(claim)
	case "promote":
		st.promote(claim, Promotion{Force: d.HasArg("force"), Drill: d.HasArg("drill")}, d.HasArg("offline"))
	case "take-over":
		st.takeOver(claim)
	case "withdraw":
		st.withdraw(d.Input)
	case "open":
		st.open(d.HasArg("written"), "")
	case "serve":
		st.serve()
	case "follow-pair":
		st.followPair()
	case "stay-out":
		st.stayOutOfPair(claim.Lineage)
	case "copy":
		*st = st.stateOfCopy(claim.Lineage, claim.Version, d.HasArg("exact"))
	case "outside-pair":
		*st = st.outsidePair()
	default:
		t.Fatalf("unknown command %q", d.Cmd)
	}
	return nil
}

// describeState prints the phase, and those other fields that are set.
func describeState(st *state) string {
	lines := []string{fmt.Sprintf("%s in lineage %d at %d", st.Phase, st.Lineage, st.Position)}
	add := func(set bool, format string, args ...any) {
		if set {
			lines = append(lines, fmt.Sprintf(format, args...))
		}
	}
	add(st.Newcomer != "", "newcomer: %s", st.Newcomer)
	add(st.Ended, "the lineage has ended")
	add(st.Lost != 0, "loses what follows %d", st.Lost)
	add(st.Error != "", "error: %s", st.Error)
	add(st.Refusal != "", "refusal: %s", st.Refusal)
	kinds := map[archiver.MarkerKind]string{archiver.MarkEnd: "end", archiver.MarkSuccessor: "claim", archiver.MarkWithdrawn: "withdrawal"}
	for _, m := range st.Unsent {
		add(true, "sends: %s of lineage %d at %d", kinds[m.Kind], m.Lineage, m.Version)
	}
	if st.Origin != nil {
		add(true, "origin: %s", strings.ReplaceAll(describeState(st.Origin), "\n", "; "))
	}
	return strings.Join(lines, "\n")
}

func TestOneFileSetsThePhase(t *testing.T) {
	names, err := filepath.Glob("*.go")
	if err != nil {
		t.Fatal(err)
	}
	files := token.NewFileSet()
	found := 0
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(files, name, nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			if !setsPhase(node) {
				continue
			}
			found++
			if name != "transitions.go" {
				t.Errorf("%v sets the phase; add a transition instead", files.Position(node.Pos()))
			}
		}
	}
	if found == 0 {
		t.Error("nothing sets the phase, so this test no longer recognizes it")
	}
}

func setsPhase(node ast.Node) bool {
	selects := func(e ast.Expr, name string) bool {
		selector, ok := e.(*ast.SelectorExpr)
		return ok && selector.Sel.Name == name
	}
	switch n := node.(type) {
	case *ast.CallExpr:
		return selects(n.Fun, "enter")
	case *ast.KeyValueExpr:
		key, ok := n.Key.(*ast.Ident)
		return ok && key.Name == "Phase"
	case *ast.AssignStmt:
		for _, target := range n.Lhs {
			if selects(target, "Phase") {
				return true
			}
		}
	}
	return false
}
