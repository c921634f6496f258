package arch

import (
	"go/ast"
	"go/types"
	"slices"
	"strings"
)

// checkBuffers reports a struct's byte buffer that is emptied for reuse without poison.Reset, and a pool in a package
// that never overwrites what it pools.
func checkBuffers(files []*file) (faults []string) {
	files = slices.DeleteFunc(slices.Clone(files), func(f *file) bool { return !reusesBuffersInProduction(f) })
	buffers, poisons := map[string]bool{}, map[string]bool{} // by package and field name; by package
	for _, f := range files {
		poisons[f.pkg] = poisons[f.pkg] || strings.Contains(string(f.src), "poison.Reset(")
		for _, name := range byteFields(f) {
			buffers[f.pkg+"."+name] = true
		}
	}
	for _, f := range files {
		if strings.Contains(string(f.src), "sync.Pool") && !poisons[f.pkg] && poolsWithoutBytes[f.pkg] == "" {
			faults = append(faults, f.path+": pass the buffers of a pool to poison.Reset")
		}
		for n := range ast.Preorder(f.syntax) {
			if field, ok := emptiedField(n); ok && buffers[f.pkg+"."+field.Sel.Name] && !isEngineSpace(field) {
				faults = append(faults, f.at(n)+": empty a reused buffer with poison.Reset("+types.ExprString(field)+")")
			}
		}
	}
	return faults
}

// poolsWithoutBytes gives the reason why a package's pool has nothing to overwrite.
var poolsWithoutBytes = map[string]string{
	"internal/programs/redis/script": "a machine drops all references after a run, and Lua strings are immutable",
}

// reusesBuffersInProduction selects the library and the two ports of the server.
func reusesBuffersInProduction(f *file) bool {
	inServer := under(f.pkg, "internal/programs/redis") || under(f.pkg, "internal/programs/server")
	return !f.test && !underAny(f.pkg, testOnly) && (inServer || !f.isProgram())
}

func byteFields(f *file) (names []string) {
	for n := range ast.Preorder(f.syntax) {
		s, ok := n.(*ast.StructType)
		if !ok {
			continue
		}
		for _, field := range s.Fields.List {
			for _, name := range field.Names {
				if types.ExprString(field.Type) == "[]byte" {
					names = append(names, name.Name)
				}
			}
		}
	}
	return names
}

// emptiedField matches x.field[:0].
func emptiedField(n ast.Node) (*ast.SelectorExpr, bool) {
	slice, ok := n.(*ast.SliceExpr)
	if !ok || slice.Low != nil || slice.High == nil || types.ExprString(slice.High) != "0" {
		return nil, false
	}
	field, ok := slice.X.(*ast.SelectorExpr)
	return field, ok
}

// isEngineSpace matches the room that Pebble lends for a deferred write.
func isEngineSpace(field *ast.SelectorExpr) bool { return types.ExprString(field.X) == "op" }
