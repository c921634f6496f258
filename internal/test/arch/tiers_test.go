package arch

import (
	"fmt"
	"go/ast"
	"strings"
)

// checkTiers reports calls of testkit.CITier and testkit.RowOnly that are not on the first line of a
// top-level test. Elsewhere they could skip a part of a test that no row runs.
func checkTiers(files []*file) (faults []string) {
	for _, f := range files {
		for _, decl := range f.syntax.Decls {
			fn, isFunc := decl.(*ast.FuncDecl)
			ast.Inspect(decl, func(n ast.Node) bool {
				sel, ok := n.(*ast.SelectorExpr)
				if !ok || sel.Sel.Name != "CITier" && sel.Sel.Name != "RowOnly" {
					return true
				}
				line := f.pos(sel.Pos()).Line
				if !isFunc || !strings.HasPrefix(fn.Name.Name, "Test") || line != f.pos(fn.Pos()).Line+1 {
					faults = append(faults, fmt.Sprintf("%s:%d: %s must be the first line of a top-level test", f.path, line, sel.Sel.Name))
				}
				return true
			})
		}
	}
	return faults
}
