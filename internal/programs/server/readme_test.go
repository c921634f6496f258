package server

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// codeBlocks returns the contents of the fenced blocks of a language.
func codeBlocks(t *testing.T, file, language string) (blocks []string) {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile("(?ms)^```"+language+"\n(.*?)^```$").FindAllStringSubmatch(string(text), -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

// snippetHeader has the imports and variables that Go blocks can use without declaring them.
const snippetHeader = `package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/security"
	"github.com/distributedcache/cache/storage/s3"
)

var (
	opts  cache.Options
	key   cache.Key
	value []byte
	v     cache.Version
	id    cache.RequestID
)

var _ = []any{
	cmp.Or[int], errors.New, fmt.Print, log.Print, slog.Default, strconv.Itoa, time.Now, context.Background,
	cache.K, security.NewDevCA, synctest.Test, testing.Short, prometheus.NewRegistry, s3.New,
	client.Open, os.Getenv, tls.Client, x509.NewCertPool,
}

func main() {}
`

// declaration matches a block that declares functions but is not a program.
var declaration = regexp.MustCompile(`\A(//.*\n)*func `)

// manualPages returns the paths of the pages under docs, except Getting started.
func manualPages(t *testing.T, root string) []string {
	t.Helper()
	var pages []string
	for _, pattern := range []string{"docs/*.md", "docs/*/*.md"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil {
			t.Fatal(err)
		}
		pages = append(pages, found...)
	}
	return slices.DeleteFunc(pages, func(page string) bool { return filepath.Base(page) == "getting-started.md" })
}

// TestReadme compiles every Go block of the manual, except on the pages whose blocks internal/test/manual runs.
// TestTranslation covers the Chinese README.
func TestReadme(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	var snippets strings.Builder
	for p, page := range manualPages(t, root) {
		for b, code := range codeBlocks(t, page, "go") {
			if strings.HasPrefix(code, "package main\n") {
				goTool(t, root, code, "vet")
			} else if declaration.MatchString(code) {
				fmt.Fprintf(&snippets, "\n// %s\n\n%s", page, code)
			} else {
				fmt.Fprintf(&snippets, "\n// %s\nfunc snippet%d_%d(ctx context.Context, c *cache.Cache) error {\nif ctx != nil {\n%s}\nreturn nil\n}\n", page, p, b, code)
			}
		}
	}
	goTool(t, root, snippetHeader+snippets.String(), "vet")
}

// TestTranslation: the Chinese README has the code of the English one, but for comments, and in each section the same links, numbers,
// names of code, rows and items.
func TestTranslation(t *testing.T) {
	comment := regexp.MustCompile(`(?m) *(//|#) .*$`)
	for _, language := range []string{"sh", "go", "text"} {
		english, chinese := codeBlocks(t, "../../../README.md", language), codeBlocks(t, "../../../README.zh-CN.md", language)
		if len(english) == 0 || len(english) != len(chinese) {
			t.Fatalf("%d blocks of %s, and %d in Chinese", len(english), language, len(chinese))
		}
		for i := range english {
			if want, got := comment.ReplaceAllString(english[i], ""), comment.ReplaceAllString(chinese[i], ""); got != want {
				t.Errorf("block %d of %s is\n%s\nand in Chinese\n%s", i, language, want, got)
			}
		}
	}
	english, err := os.ReadFile("../../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	chinese, err := os.ReadFile("../../../README.zh-CN.md")
	if err != nil {
		t.Fatal(err)
	}
	// Each page links to the other one, and to its own headings.
	translate := strings.NewReplacer("(README.zh-CN.md)", "(README.md)", "(#documentation)", "(#文档)", "(#examples)", "(#示例)")
	want, got := sectionFacts(translate.Replace(string(english))), sectionFacts(string(chinese))
	// Before the license, only the Chinese page compares the product with its requirements. internal/test/endtoend checks that section.
	got = slices.Delete(got, len(got)-2, len(got)-1)
	if len(want) != len(got) {
		t.Fatalf("%d sections, and %d in Chinese", len(want), len(got))
	}
	for i := range want {
		if !slices.Equal(want[i], got[i]) {
			t.Errorf("section %d has\n%q\nand in Chinese\n%q", i, want[i], got[i])
		}
	}
}

var (
	fencedBlock = regexp.MustCompile("(?ms)^```.*?^```$")
	heading     = regexp.MustCompile(`(?m)^#+ .*$`)
	// anyFact is a link, a name of code, a number, or the beginning of a row or an item.
	anyFact = regexp.MustCompile("\\]\\([^)]*\\)|`[^`]+`|\\d[\\d,.]*\\d|\\d|(?m:^(?:\\||- ))")
)

// sectionFacts returns what a translation leaves as it is, for each section of a page, sorted: other languages have another order.
func sectionFacts(page string) (sections [][]string) {
	for _, section := range heading.Split(fencedBlock.ReplaceAllString(page, ""), -1) {
		facts := anyFact.FindAllString(section, -1)
		slices.Sort(facts)
		sections = append(sections, facts)
	}
	return sections
}

// TestSectionFacts: what TestTranslation compares shows each difference between two pages, and none between two languages.
func TestSectionFacts(t *testing.T) {
	page := "# A\nUse `Open` with 1,000 [keys](a.md#keys).\n- one\n\n| a | b |\n"
	same := func(other string) bool {
		return slices.EqualFunc(sectionFacts(page), sectionFacts(other), slices.Equal)
	}
	if !same("# 甲\n[键](a.md#keys) 1,000，`Open`。\n- 一\n\n| 甲 | 乙 |\n") {
		t.Error("a translation differs")
	}
	for _, change := range [][2]string{{"1,000", "100"}, {"`Open`", "`Close`"}, {"a.md#keys", "a.md"}, {"- one\n", ""}, {"| a | b |\n", ""}, {"- one", "## B"}} {
		if same(strings.Replace(page, change[0], change[1], 1)) {
			t.Errorf("%q instead of %q is not found", change[1], change[0])
		}
	}
}

// goTool runs the go command on a program in the module at root.
func goTool(t *testing.T, root, code string, args ...string) {
	t.Helper()
	source := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(source, []byte(code), 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "go", append(args, source)...)
	cmd.Dir = root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s\n%s", err, out, code)
	}
}
