package main

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// Item is an alias of a type in an internal package. Renaming its field is a break, and renaming a function next to it is none.
func TestRemovedFieldOfAnAliasIsFound(t *testing.T) {
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	files, _ := filepath.Glob(filepath.Join(root, "internal", "base", "*.go")) // the pattern is valid
	overlay := map[string][]byte{}
	for _, path := range files {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		source = bytes.Replace(source, []byte("func NotFinalized("), []byte("func Unfinalized("), 1)
		if start, item, found := bytes.Cut(source, []byte("type Item struct")); found {
			source = slices.Concat(start, []byte("type Item struct"), bytes.Replace(item, []byte("\tExpiresAt "), []byte("\tExpiry "), 1))
		}
		overlay[path] = source
	}
	before, err := load(root, nil)
	if err != nil {
		t.Fatal(err)
	}
	after, err := load(root, overlay)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := incompatible(before, after), []string{"base: Item.ExpiresAt: removed"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
