package arch

import (
	"bytes"
	"cmp"
	"fmt"
	"go/ast"
	"go/format"
	"go/printer"
	"go/token"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// publicPackages are the packages whose documentation users read.
func publicPackages() []string { return []string{".", "security"} }

// TestAliasesShowTheirTypes wants every type that users can reach to have a name in a public package, and the
// comment of each alias to end with the fields and methods of its type: go doc and editors show no more of an
// alias than its comment.
func TestAliasesShowTheirTypes(t *testing.T) {
	faults, texts := checkAliases(loadModule(t))
	if *update {
		for path, text := range texts {
			if err := os.WriteFile(filepath.Join(moduleRoot(t), path), text, 0o644); err != nil {
				t.Fatal(err)
			}
		}
		faults, _ = checkAliases(loadModule(t))
	}
	report(t, faults)
}

// typeID is a type of this module: the directory of its package and its name.
type typeID struct{ pkg, name string }

// declared is where a type of this module is declared.
type declared struct {
	file *file
	spec *ast.TypeSpec
	doc  *ast.CommentGroup
}

// declaredTypes returns all types of the module.
func declaredTypes(files []*file) map[typeID]declared {
	types := map[typeID]declared{}
	for _, f := range files {
		for _, decl := range f.syntax.Decls {
			group, ok := decl.(*ast.GenDecl)
			if !ok || group.Tok != token.TYPE || f.test {
				continue
			}
			for _, spec := range group.Specs {
				spec := spec.(*ast.TypeSpec)
				types[typeID{f.pkg, spec.Name.Name}] = declared{file: f, spec: spec, doc: cmp.Or(spec.Doc, group.Doc)}
			}
		}
	}
	return types
}

// aliases knows the public names of types.
type aliases struct {
	files  []*file
	types  map[typeID]declared
	names  map[typeID]string
	faults []string
}

// checkAliases returns what is wrong, and the files as they should be.
func checkAliases(files []*file) (faults []string, texts map[string][]byte) {
	a := &aliases{files: files, types: declaredTypes(files), names: map[typeID]string{}}
	targets := map[typeID]typeID{}
	for id, of := range a.types {
		if slices.Contains(publicPackages(), id.pkg) && ast.IsExported(id.name) && of.spec.Assign.IsValid() {
			if target, ok := a.named(of.file, of.spec.Type); ok {
				targets[id], a.names[target] = target, id.name
			}
		}
	}
	edits := a.constantComments()
	for id, target := range targets {
		if e, ok := a.comment(id, target); ok {
			f := a.types[id].file
			if edits[f] == nil {
				edits[f] = map[int]edit{}
			}
			edits[f][e.from] = e
		}
	}
	a.signatures()
	texts = map[string][]byte{}
	for f, list := range edits {
		text := f.src
		for _, from := range slices.Backward(slices.Sorted(maps.Keys(list))) {
			text = slices.Concat(text[:from], []byte(list[from].text), text[list[from].to:])
		}
		formatted, err := format.Source(text)
		if err != nil {
			a.faults = append(a.faults, fmt.Sprintf("%s: %v", f.path, err))
			continue
		}
		texts[f.path] = formatted
	}
	return slices.Compact(slices.Sorted(slices.Values(a.faults))), texts
}

// named returns the type of this module that an expression in a file names.
func (a *aliases) named(f *file, e ast.Expr) (typeID, bool) {
	id := typeID{pkg: f.pkg}
	switch e := e.(type) {
	case *ast.Ident:
		id.name = e.Name
	case *ast.SelectorExpr:
		path, name, _ := f.qualified(e)
		id.pkg, _ = inModule(path)
		id.name = name
	}
	_, ok := a.types[id]
	return id, ok
}

// edit replaces the bytes from from to to.
type edit struct {
	from, to int
	text     string
}

// comment returns how the comment of an alias has to change to show the type, if it does not.
func (a *aliases) comment(alias, target typeID) (edit, bool) {
	of := a.types[alias]
	if of.doc == nil {
		return edit{}, false // another rule reports it
	}
	from, to := of.file.pos(of.doc.Pos()), of.file.pos(of.doc.End()).Offset
	var lines []string
	for _, c := range of.doc.List {
		lines = append(lines, c.Text)
	}
	text := strings.Join(withBlock(lines, alias.name, a.show(alias.name, target)), "\n"+strings.Repeat("\t", from.Column-1))
	if string(of.file.src[from.Offset:to]) == text {
		return edit{}, false
	}
	a.faults = append(a.faults, fmt.Sprintf("%s: the comment of %s does not show the type as it is; run go test ./internal/test/arch -run Aliases -update", of.file.at(of.spec), alias.name))
	return edit{from.Offset, to, text}, true
}

// withBlock returns the lines of a comment with block in the place of the code that declares the type, or at the end.
func withBlock(lines []string, name string, block []string) []string {
	from := slices.IndexFunc(lines, func(line string) bool { return strings.HasPrefix(line, "//\ttype "+name+" ") })
	if from < 0 {
		return slices.Concat(lines, []string{"//"}, block)
	}
	to := from + 1
	for i := to; i < len(lines) && (lines[i] == "//" || strings.HasPrefix(lines[i], "//\t")); i++ {
		if lines[i] != "//" {
			to = i + 1
		}
	}
	return slices.Replace(lines, from, to, block...)
}

// show returns the declaration of a type and its methods as lines of a comment, as go doc shows a type that is no alias.
func (a *aliases) show(alias string, id typeID) []string {
	text, methods := "", map[string]string{}
	for _, f := range a.files {
		if f.pkg != id.pkg || f.test || !bytes.Contains(f.src, []byte(id.name)) {
			continue
		}
		fset := token.NewFileSet()
		exports, err := parse(fset, f.path, f.src) // a copy, which is changed
		if err != nil || !ast.FileExports(exports.syntax) {
			continue
		}
		for _, decl := range exports.syntax.Decls {
			switch decl := decl.(type) {
			case *ast.GenDecl:
				for _, spec := range decl.Specs {
					if spec, ok := spec.(*ast.TypeSpec); ok && spec.Name.Name == id.name {
						spec.Name.Name, spec.Doc, spec.Comment = alias, nil, nil
						text = "type " + a.print(fset, exports, spec)
					}
				}
			case *ast.FuncDecl:
				if strings.HasPrefix(funcName(decl), id.name+".") {
					decl.Body = nil
					methods[decl.Name.Name] = a.print(fset, exports, decl)
				}
			}
		}
	}
	text = "package p\n\n" + text + "\n"
	for _, name := range slices.Sorted(maps.Keys(methods)) {
		text += "\n" + methods[name] + "\n"
	}
	source, err := format.Source([]byte(text))
	if err != nil {
		a.faults = append(a.faults, fmt.Sprintf("%s: %v", alias, err))
	}
	_, body, _ := strings.Cut(strings.TrimSpace(string(source)), "\n\n")
	lines := strings.Split(body, "\n")
	for i, line := range lines {
		lines[i] = strings.TrimRight("//\t"+line, "\t")
	}
	return lines
}

// print returns a declaration with the public names of types and without tags.
func (a *aliases) print(fset *token.FileSet, f *file, n ast.Node) string {
	eachField(n, func(field *ast.Field) { field.Tag = nil })
	a.eachType(f, n, func(e ast.Expr, public string) {
		switch e := e.(type) {
		case *ast.Ident:
			e.Name = public
		case *ast.SelectorExpr:
			e.X, e.Sel = &ast.Ident{Name: own, NamePos: e.X.Pos()}, &ast.Ident{Name: public, NamePos: e.Sel.Pos()}
		}
	})
	var text strings.Builder
	if err := printer.Fprint(&text, fset, n); err != nil {
		a.faults = append(a.faults, err.Error())
	}
	return strings.ReplaceAll(text.String(), own+".", "")
}

// own stands for the public package until a declaration is printed.
const own = "ownpackage"

func eachField(n ast.Node, do func(*ast.Field)) {
	ast.Inspect(n, func(n ast.Node) bool {
		if field, ok := n.(*ast.Field); ok {
			do(field)
		}
		return true
	})
}

// eachType calls do for each type of this module in a declaration, with the public name of the type. It reports types without one.
func (a *aliases) eachType(f *file, n ast.Node, do func(e ast.Expr, public string)) {
	visit := func(root ast.Node) {
		ast.Inspect(root, func(n ast.Node) bool {
			e, ok := n.(ast.Expr)
			if !ok {
				return true
			}
			id, ok := a.named(f, e)
			if !ok {
				return true
			}
			if public, ok := a.names[id]; ok {
				do(e, public)
			} else if !slices.Contains(publicPackages(), id.pkg) {
				a.faults = append(a.faults, fmt.Sprintf("%s: users can reach %s.%s, which has no name in a public package", f.path, id.pkg, id.name))
			}
			return false
		})
	}
	if spec, ok := n.(*ast.TypeSpec); ok {
		if _, ok := spec.Type.(*ast.StructType); !ok {
			if _, ok := spec.Type.(*ast.InterfaceType); !ok {
				visit(spec.Type)
			}
		}
	}
	eachField(n, func(field *ast.Field) { visit(field.Type) })
}

// signatures looks at the functions, methods and fields that the public packages declare themselves.
func (a *aliases) signatures() {
	for _, f := range a.files {
		if f.test || !slices.Contains(publicPackages(), f.pkg) {
			continue
		}
		exports, err := parse(token.NewFileSet(), f.path, f.src)
		if err != nil || !ast.FileExports(exports.syntax) {
			continue
		}
		for _, decl := range exports.syntax.Decls {
			if fn, ok := decl.(*ast.FuncDecl); ok {
				fn.Body = nil
			}
			a.eachType(exports, decl, func(ast.Expr, string) {})
		}
	}
}
