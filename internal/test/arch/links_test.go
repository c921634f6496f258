package arch

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	fencedBlock  = regexp.MustCompile("(?ms)^ *```.*?^ *```$")
	headingLine  = regexp.MustCompile(`(?m)^#+ (.*)$`)
	linkTarget   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	notInAnchors = regexp.MustCompile(`[^\p{L}\p{N}_ -]`)
)

// checkLinks returns the links between pages that lead nowhere. pages are Markdown by path; exists reports whether the module has a path.
func checkLinks(pages map[string]string, exists func(string) bool) (faults []string) {
	anchors := map[string]bool{} // page#anchor, as GitHub makes them of headings
	for name, page := range pages {
		for _, h := range headingLine.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
			anchors[name+"#"+strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(h[1]), ""), " ", "-")] = true
		}
	}
	unread := func(file string) bool {
		_, read := pages[file]
		return path.Ext(file) == ".md" && !read
	}
	for name, page := range pages {
		for _, link := range linkTarget.FindAllStringSubmatch(fencedBlock.ReplaceAllString(page, ""), -1) {
			if strings.Contains(link[1], ":") {
				continue // another site
			}
			file, anchor, _ := strings.Cut(link[1], "#")
			to := name
			if file != "" {
				to = path.Join(path.Dir(name), file)
			}
			if !exists(to) || anchor != "" && !unread(to) && !anchors[to+"#"+anchor] {
				faults = append(faults, fmt.Sprintf("%s: %s leads nowhere", name, link[1]))
			}
		}
	}
	return faults
}

// omittedFromModuleZip reports whether the tests run in a downloaded module, and the file belongs to
// examples/peers. That is a module of its own, so the download does not contain it.
func omittedFromModuleZip(t *testing.T, file string) bool {
	const nested = "examples/peers"
	_, err := os.Stat(filepath.Join(moduleRoot(t), nested))
	return os.IsNotExist(err) && under(file, nested)
}

// TestLinks: the links between the documents lead to files and headings that exist.
func TestLinks(t *testing.T) {
	root, pages := moduleRoot(t), map[string]string{}
	err := filepath.WalkDir(root, func(file string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && (file == filepath.Join(root, "bin") || file == filepath.Join(root, "dist")) { // installed tools bring their own documents
			return filepath.SkipDir
		}
		if err != nil || filepath.Ext(file) != ".md" {
			return err
		}
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(root, file)
		pages[filepath.ToSlash(rel)] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, fault := range checkLinks(pages, func(file string) bool {
		_, err := os.Stat(filepath.Join(root, file))
		return err == nil || omittedFromModuleZip(t, file)
	}) {
		t.Error(fault)
	}
}

// TestLinksFindFaults shows a link to a file and one to a heading that do not exist, among good ones.
func TestLinksFindFaults(t *testing.T) {
	pages := map[string]string{
		"a.md":   "# A, and `B`\n[b](d/b.md) [own](#a-and-b) [site](https://example.com/x#y) [no](c.md)\n```\n# no heading\n```\n",
		"d/b.md": "[a](../a.md#a-and-b) [no](../a.md#no-heading)",
	}
	faults := checkLinks(pages, func(file string) bool { return pages[file] != "" })
	if all := strings.Join(faults, "\n"); len(faults) != 2 || !strings.Contains(all, "a.md: c.md") || !strings.Contains(all, "d/b.md: ../a.md#no-heading") {
		t.Errorf("faults: %q", faults)
	}
}
