package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"text/tabwriter"
)

// module is a module that is linked in.
type module struct {
	Path, Version, Dir string
	Main               bool
	licences           files
}

// linked returns the modules of the programs, sorted, and the standard library as the module std.
func linked(env []string) ([]*module, error) {
	out, err := run(env, "go", append([]string{"list", "-deps", "-json=Dir,Standard,Module"}, slices.Sorted(maps.Values(programs()))...)...)
	if err != nil {
		return nil, err
	}
	root, err := run(nil, "go", "env", "GOROOT")
	if err != nil {
		return nil, err
	}
	std := module{Path: "std", Version: runtime.Version(), Dir: strings.TrimSpace(string(root))}
	found := map[string]*module{}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		var p struct {
			Dir      string
			Standard bool
			Module   *module
		}
		if err := d.Decode(&p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, err
		}
		if p.Standard {
			p.Module = &std
		}
		m := found[p.Module.Path]
		if m == nil {
			m = p.Module
			m.licences, found[m.Path] = files{}, m
		}
		if m.Main {
			m.Version = "v" + version
		}
		if err := m.readLicences(p.Dir); err != nil {
			return nil, err
		}
	}
	return slices.SortedFunc(maps.Values(found), func(a, b *module) int { return strings.Compare(a.Path, b.Path) }), nil
}

// readLicences adds the licences of a package: those in its directory and in all above it, as some have code of others.
func (m *module) readLicences(dir string) error {
	for {
		below, err := filepath.Rel(m.Dir, dir)
		if err != nil || !filepath.IsLocal(below) {
			return errors.Join(err, fmt.Errorf("%s is not in %s, the directory of %s", dir, m.Dir, m.Path))
		}
		to := path.Join("licences", m.Path+"@"+m.Version, filepath.ToSlash(below))
		if m.Main && below == "." { // licences further down are those of vendored code, such as the console's chart library
			to = "."
		}
		if err := m.licences.read(dir, to, isLicence); err != nil {
			return err
		}
		if below == "." {
			return nil
		}
		dir = filepath.Dir(dir)
	}
}

func isLicence(name string) bool {
	name = strings.ToLower(name)
	return path.Ext(name) != ".go" && slices.ContainsFunc([]string{"licen", "copying", "copyright", "notice", "patents"},
		func(begin string) bool { return strings.HasPrefix(name, begin) })
}

type licenceText struct{ name, words, without string }

// licenceTexts are the licences that we know, by words of their texts, in small letters and without commas.
func licenceTexts() []licenceText {
	return []licenceText{
		{"Apache-2.0", "apache license version 2.0", ""},
		{"BSD-2-Clause", "redistribution and use in source and binary forms", "endorse or promote products"},
		{"BSD-3-Clause", "endorse or promote products", ""},
		{"MIT", "permission is hereby granted free of charge to any person obtaining a copy", ""},
		{"MPL-2.0", "mozilla public license version 2.0", ""},
	}
}

// licence names the licences of a module.
func (m *module) licence() (string, error) {
	var names []string
	for _, text := range m.licences {
		plain := strings.Join(strings.Fields(strings.ReplaceAll(strings.ToLower(string(text.data)), ",", " ")), " ")
		for _, l := range licenceTexts() {
			if strings.Contains(plain, l.words) && (l.without == "" || !strings.Contains(plain, l.without)) {
				names = append(names, l.name)
			}
		}
	}
	if len(names) == 0 {
		return "", fmt.Errorf("%s %s has no licence that is known; if %s has one that allows to pass the module on, add it to licenceTexts in internal/tools/dist",
			m.Path, m.Version, m.Dir)
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), ", "), nil
}

// list returns MODULES.txt, the table of the modules in an archive.
func list(modules []*module, target string) ([]byte, error) {
	commit, err := run(nil, "git", "rev-parse", "HEAD")
	if err != nil {
		return nil, err
	}
	var text bytes.Buffer
	fmt.Fprintf(&text, "cache_server and cachectl %s for %s, from commit %s", version, target, commit)
	fmt.Fprint(&text, "\nThey consist of these modules, whose licences are in the directory licences. The command\n"+
		"go mod download -json MODULE@VERSION gets the source of a module; https://go.dev/dl has that of std.\n\n")
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "MODULE\tVERSION\tLICENCE")
	for _, m := range modules {
		name, err := m.licence()
		if err != nil {
			return nil, err
		}
		fmt.Fprintf(table, "%s\t%s\t%s\n", m.Path, m.Version, name)
	}
	err = table.Flush()
	return text.Bytes(), err
}
