package main

import (
	"go/parser"
	"go/token"
	"io/fs"
	"path"
	"slices"
	"strings"
)

const modulePath = "github.com/distributedcache/cache"

// packageSet holds directories, relative to the checkout.
type packageSet map[string]bool

// importGraph reads the imports between the packages of the module. Unlike "go list", it ignores build constraints, because
// rows are built for several systems and with the race detector.
type importGraph struct {
	tree fs.FS
	read map[string]directImports // by directory
}

// directImports lists the directories that the files of one directory import.
type directImports struct {
	code  []string
	tests []string
}

// importsOfRows returns, for the package of each row, the packages that its test program imports, directly or not.
func importsOfRows(tree fs.FS, rows []row) (map[string]packageSet, error) {
	graph := importGraph{tree: tree, read: map[string]directImports{}}
	imported := map[string]packageSet{}
	for _, r := range rows {
		own, err := graph.direct(r.pkg)
		if err != nil {
			return nil, err
		}
		imported[r.pkg] = packageSet{}
		if err := graph.collect(imported[r.pkg], slices.Concat(own.code, own.tests)); err != nil {
			return nil, err
		}
	}
	return imported, nil
}

// collect adds packages to a set, with all that their code imports.
func (g importGraph) collect(set packageSet, dirs []string) error {
	for _, dir := range dirs {
		if set[dir] {
			continue
		}
		set[dir] = true
		imports, err := g.direct(dir)
		if err != nil {
			return err
		}
		if err := g.collect(set, imports.code); err != nil {
			return err
		}
	}
	return nil
}

func (g importGraph) direct(dir string) (directImports, error) {
	imports, found := g.read[dir]
	if found {
		return imports, nil
	}
	files, err := fs.Glob(g.tree, path.Join(dir, "*.go"))
	if err != nil {
		return imports, err
	}
	for _, file := range files {
		dirs, err := g.importsOfFile(file)
		if err != nil {
			return imports, err
		}
		if strings.HasSuffix(file, "_test.go") {
			imports.tests = append(imports.tests, dirs...)
		} else {
			imports.code = append(imports.code, dirs...)
		}
	}
	g.read[dir] = imports
	return imports, nil
}

func (g importGraph) importsOfFile(name string) (dirs []string, _ error) {
	source, err := fs.ReadFile(g.tree, name)
	if err != nil {
		return nil, err
	}
	file, err := parser.ParseFile(token.NewFileSet(), name, source, parser.ImportsOnly)
	if err != nil {
		return nil, err
	}
	for _, spec := range file.Imports {
		importPath := strings.Trim(spec.Path.Value, "\"`")
		if dir, inModule := strings.CutPrefix(importPath+"/", modulePath+"/"); inModule {
			dirs = append(dirs, path.Clean(dir)) // "." for the root
		}
	}
	return dirs, nil
}
