package main

import (
	"fmt"
	"go/types"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/packages"
)

const module = "github.com/distributedcache/cache"

// api is the promised API of one version.
type api struct {
	packages map[string]*types.Package // the promised ones, by import path
	// exposed has the types of the module that their declarations lead to, by package name and type name. Packages may move.
	exposed map[[2]string]*types.TypeName
}

// load reads the API from source. overlay replaces files, by their absolute paths.
func load(dir string, overlay map[string][]byte) (*api, error) {
	mode := packages.NeedName | packages.NeedImports | packages.NeedDeps | packages.NeedTypes | packages.NeedSyntax
	loaded, err := packages.Load(&packages.Config{Mode: mode, Dir: dir, Overlay: overlay}, promised()...)
	if err != nil {
		return nil, err
	}
	a := &api{packages: map[string]*types.Package{}, exposed: map[[2]string]*types.TypeName{}}
	for _, p := range loaded {
		if len(p.Errors) > 0 && overlay == nil {
			return nil, fmt.Errorf("%s: %v", dir, p.Errors[0])
		}
		a.packages[p.PkgPath] = p.Types
		for _, name := range p.Types.Scope().Names() {
			if object := p.Types.Scope().Lookup(name); object.Exported() {
				a.expose(object.Type())
			}
		}
	}
	return a, nil
}

// expose records the named types that a program can reach from t.
func (a *api) expose(t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		a.exposeNamed(t)
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				a.expose(field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			if method.Exported() {
				a.expose(method.Type())
			}
		}
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			a.expose(v.Type())
		}
	case *types.Map:
		a.expose(t.Key())
		a.expose(t.Elem())
	case interface{ Elem() types.Type }:
		a.expose(t.Elem())
	}
}

func (a *api) exposeNamed(t *types.Named) {
	for argument := range t.TypeArgs().Types() {
		a.expose(argument)
	}
	object := t.Obj()
	if object.Pkg() == nil || !strings.HasPrefix(object.Pkg().Path(), module) {
		return
	}
	key := [2]string{object.Pkg().Name(), object.Name()}
	if a.exposed[key] != nil {
		return
	}
	a.exposed[key] = object
	a.expose(t.Origin().Underlying())
	for method := range t.Origin().Methods() {
		if method.Exported() {
			a.expose(method.Type())
		}
	}
}

// followMoves gives each package behind an alias the import path that it has in a later version. Programs cannot see that path,
// but apidiff identifies the types of other packages by it.
func (a *api) followMoves(later *api) {
	for key, object := range a.exposed {
		old, current := object.Pkg(), later.exposed[key]
		if current == nil || current.Pkg().Path() == old.Path() || a.packages[old.Path()] != nil {
			continue
		}
		moved := types.NewPackage(current.Pkg().Path(), old.Name())
		for _, name := range old.Scope().Names() {
			moved.Scope().Insert(old.Scope().Lookup(name))
		}
		*old = *moved // in place, because all its objects point to it
	}
}

// incompatible returns the changes that break programs and are not intended, sorted.
func incompatible(before, after *api) (changes []string) {
	before.followMoves(after)
	for path, old := range before.packages {
		changes = append(changes, diff(old, after.packages[path])...)
	}
	// apidiff compares the types of other packages only by name, so the packages behind the aliases are compared as well.
	diffs := map[*types.Package][]string{}
	for key, old := range before.exposed {
		current := after.exposed[key]
		switch {
		case before.packages[old.Pkg().Path()] != nil:
			continue
		case current == nil:
			changes = append(changes, fmt.Sprintf("%s: %s: no longer exposed", key[0], key[1]))
			continue
		}
		if _, done := diffs[old.Pkg()]; !done {
			diffs[old.Pkg()] = diff(old.Pkg(), current.Pkg())
		}
		aboutIt := regexp.MustCompile(`^\w+: ([^:]*\W)?` + old.Name() + `(\W[^:]*)?:`)
		for _, change := range diffs[old.Pkg()] {
			if aboutIt.MatchString(change) {
				changes = append(changes, change)
			}
		}
	}
	slices.Sort(changes)
	return slices.DeleteFunc(slices.Compact(changes), func(change string) bool {
		return slices.ContainsFunc(intended(), func(start string) bool { return strings.HasPrefix(change, start) })
	})
}

// diff returns the incompatible changes of a package, each after its name.
func diff(old, current *types.Package) (changes []string) {
	for _, change := range apidiff.Changes(old, current).Changes {
		if !change.Compatible {
			changes = append(changes, old.Name()+": "+change.Message)
		}
	}
	return changes
}
