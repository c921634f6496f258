package arch

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"iter"
	"slices"
	"strings"
)

// constants iterates over the exported constants of a file that have a value of their own.
func constants(f *file) iter.Seq[*ast.ValueSpec] {
	return func(yield func(*ast.ValueSpec) bool) {
		for _, decl := range f.syntax.Decls {
			group, ok := decl.(*ast.GenDecl)
			if !ok || group.Tok != token.CONST || f.test {
				continue
			}
			for _, spec := range group.Specs {
				spec := spec.(*ast.ValueSpec)
				if spec.Names[0].IsExported() && len(spec.Values) == 1 && !yield(spec) {
					return
				}
			}
		}
	}
}

// constantComments returns the edits that make each public copy of an internal constant show its value.
// Enumerations are left out, because only their names matter.
func (a *aliases) constantComments() map[*file]map[int]edit {
	values := map[typeID]string{}
	for _, f := range a.files {
		for spec := range constants(f) {
			if value := types.ExprString(spec.Values[0]); spec.Type == nil && !strings.Contains(value, "iota") {
				values[typeID{f.pkg, spec.Names[0].Name}] = value
			}
		}
	}
	edits := map[*file]map[int]edit{}
	for _, f := range a.files {
		if !slices.Contains(publicPackages(), f.pkg) {
			continue
		}
		for spec := range constants(f) {
			id, _ := a.named(f, spec.Values[0])
			if values[id] == "" || id.pkg == f.pkg || strings.TrimSpace(spec.Comment.Text()) == values[id] {
				continue
			}
			a.faults = append(a.faults, fmt.Sprintf("%s: %s does not show its value; run go test ./internal/test/arch -run Aliases -update", f.at(spec), spec.Names[0]))
			e := edit{from: f.pos(spec.End()).Offset, to: f.pos(spec.End()).Offset, text: " // " + values[id]}
			if spec.Comment != nil {
				e.to = f.pos(spec.Comment.End()).Offset
			}
			if edits[f] == nil {
				edits[f] = map[int]edit{}
			}
			edits[f][e.from] = e
		}
	}
	return edits
}
