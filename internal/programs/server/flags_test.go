package server

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/configfile"
	"github.com/distributedcache/cache/internal/test/testkit"
)

const (
	referencePage  = "../../../docs/reference/configuration.md"
	generatedBegin = "<!-- generated: go test ./internal/programs/server -run ConfigurationReference -update -->\n"
	generatedEnd   = "\n<!-- end of generated tables -->\n"
)

// referenceTables returns a Markdown table for each group of flags.
func referenceTables() string {
	keys := map[string]string{}
	for section, all := range configfile.Settings() {
		for name, s := range all {
			keys[s.Flag] = "`" + section + "." + name + "`"
		}
	}
	var b strings.Builder
	for _, g := range flagGroups() {
		fmt.Fprintf(&b, "\n### %s\n\n| Flag | Variable | YAML key | Default | Meaning |\n|---|---|---|---|---|\n", g.title)
		for _, f := range g.help() {
			text := fmt.Sprintf("%s | %s%s", f.standard, strings.ToUpper(f.meaning[:1]), f.meaning[1:])
			text = flagName.ReplaceAllString(text, "`$0`")
			text = strings.ReplaceAll(text, "`=false", "=false`")
			fmt.Fprintf(&b, "| `--%s` | `%s` | %s | %s |\n", f.name, envName(f.name), keys[f.name], text)
		}
	}
	return b.String()
}

func TestConfigurationReference(t *testing.T) {
	page, err := os.ReadFile(referencePage)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, _ := strings.Cut(string(page), generatedBegin)
	tables, after, found := strings.Cut(rest, generatedEnd)
	switch want := referenceTables(); {
	case !found:
		t.Fatalf("%s lacks the markers of the generated tables", referencePage)
	case testkit.Updating():
		if err := os.WriteFile(referencePage, []byte(before+generatedBegin+want+generatedEnd+after), 0o600); err != nil {
			t.Fatal(err)
		}
	case tables != want:
		t.Errorf("%s is out of date; run go test ./internal/programs/server -run ConfigurationReference -update", referencePage)
	}
	for section, all := range configfile.Settings() {
		for name, s := range all {
			if s.Flag == "" && !strings.Contains(string(page), "`"+section+"."+name+"`") {
				t.Errorf("%s does not mention %s.%s", referencePage, section, name)
			}
		}
	}
}

func TestHelpGroupsEveryFlag(t *testing.T) {
	help := usage()
	flags(new(config)).VisitAll(func(f *flag.Flag) {
		if n := strings.Count(help, "\n  --"+f.Name+" "); n != 1 {
			t.Errorf("--%s is listed %d times", f.Name, n)
		}
	})
	if !regexp.MustCompile(`(?s)\nHTTP API:\n.*--port PORT +API port; 0 picks a free one \(default: 8080\)\n.*\nCluster:\n.*--seeds `).MatchString(help) {
		t.Errorf("the groups are missing:\n%s", help)
	}
	singleDash := regexp.MustCompile(`\s-[a-z]`)
	for line := range strings.Lines(help) {
		if len(line) > 101 || singleDash.MatchString(line) {
			t.Errorf("too long, or a flag with one dash: %s", line)
		}
	}
	for _, arg := range []string{"-port", "-port=x", "-auth=x", "-nonsense"} {
		name, _, _ := strings.Cut(arg, "=")
		if _, err := parseConfig([]string{arg}, environment()); err == nil || !strings.Contains(err.Error(), " -"+name) {
			t.Errorf("%s: %v", arg, err)
		}
	}
}
