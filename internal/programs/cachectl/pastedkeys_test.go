package cachectl

import (
	"encoding/json"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/client"
	"github.com/distributedcache/cache/internal/test/servertest"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// throughShell returns the arguments that a program receives when a user pastes text into a shell.
func throughShell(t *testing.T, shell, text string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), shell)
	cmd.Stdin = strings.NewReader(`env printf '%s\0' ` + text) // Linux limits an argument of -c to 128 KiB
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", shell, err)
	}
	return strings.Split(strings.TrimSuffix(string(out), "\x00"), "\x00")
}

// storeRandomKeys stores keys that are hard to print, and returns them in order. The value of each is its index.
func storeRandomKeys(t *testing.T, cl *client.Client, rng *rand.Rand) []cache.Key {
	var keys []cache.Key
	for range 150 {
		primary, secondary := testkit.PrintedPart(rng), testkit.PrintedPart(rng)
		keys = append(keys, cache.K(primary, ""), cache.K(primary, secondary), cache.K(primary, secondary+testkit.PrintedPart(rng)), cache.K(primary, testkit.PrintedPart(rng)))
	}
	slices.SortFunc(keys, cache.Key.Compare)
	keys = slices.Compact(keys)
	var puts []cache.Op
	for i, key := range keys {
		puts = append(puts, cache.PutOp(key, []byte(strconv.Itoa(i))))
	}
	if _, err := cl.MultiPut(t.Context(), puts); err != nil {
		t.Fatal(err)
	}
	return keys
}

// Every key that cachectl prints names the same key when it is pasted into a shell.
func TestPrintedKeysCanBePasted(t *testing.T) {
	testkit.CITier(t)
	rng := testkit.Rand(t)
	server := servertest.Standalone(t, servertest.Binary(t, "server"), t.TempDir()).API()
	ctl := func(args ...string) string {
		t.Helper()
		return cachectl(t, append([]string{"--server", server}, args...)...).want(t, exitOK, "").out
	}
	cl, err := client.Open([]string{server}, client.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	keys := storeRandomKeys(t, cl, rng)

	_, table, _ := strings.Cut(ctl("scan", "--limit=0"), "\n")
	var rows [][]string
	for _, shell := range []string{"bash", "sh", "zsh"} {
		if _, err := exec.LookPath(shell); err != nil && shell == "zsh" {
			continue
		}
		rows = slices.Collect(slices.Chunk(throughShell(t, shell, strings.ReplaceAll(table, "\n", " ")), 3))
		if len(rows) != len(keys) {
			t.Fatalf("%s finds %d rows for %d keys", shell, len(rows), len(keys))
		}
		args := []string{"mget", "--json"}
		for _, row := range rows {
			args = append(args, row[:2]...)
		}
		var items []itemJSON
		if err := json.Unmarshal([]byte(ctl(args...)), &items); err != nil || len(items) != len(keys) {
			t.Fatalf("%s: %d items, %v", shell, len(items), err)
		}
		for i, item := range items {
			if item.Value != strconv.Itoa(i) {
				t.Fatalf("%s: %q was pasted as %q, and found %+v", shell, keys[i], rows[i][:2], item)
			}
		}
	}

	var primaries []string
	for _, row := range rows {
		primaries = append(primaries, row[0])
	}
	if listed := throughShell(t, "bash", strings.ReplaceAll(ctl("ls", "--limit=0"), "\n", " ")); !slices.Equal(listed, slices.Compact(primaries)) {
		t.Errorf("ls and scan print other primaries:\n%q\n%q", listed, primaries)
	}

	// A pasted prefix deletes the keys with that prefix, and no others.
	left := slices.Clone(keys)
	for _, i := range rng.Perm(len(keys))[:60] {
		if keys[i].Secondary != "" {
			ctl("del", rows[i][0], "--range", "--prefix", rows[i][1])
			left = slices.DeleteFunc(left, cache.Primary(keys[i].Primary).Prefix(keys[i].Secondary).Contains)
		}
	}
	var stored []cache.Key
	for item, err := range cl.RangeScan(t.Context(), cache.All()) {
		if err != nil {
			t.Fatal(err)
		}
		stored = append(stored, item.Key)
	}
	if !slices.Equal(stored, left) {
		t.Errorf("%d keys are left, want %d", len(stored), len(left))
	}
}

// Every command reads the marked forms in its keys, and only there.
func TestCommandsReadMarkedKeys(t *testing.T) {
	testkit.CITier(t)
	dir := t.TempDir()
	server := servertest.Standalone(t, servertest.Binary(t, "server"), dir, "--auth", "--evict=%bytes:%27page%00=1GB").API()
	const primary, order = "%tuple:customer,=0042", "%tuple:order,1"
	for _, step := range [][2]string{
		{"put " + primary + " " + order + " " + order, ""},
		{"mput " + primary + " " + order + ",line,2 %bytes: " + primary + " %tuple:order,10 %tuple:", ""},
		{"add " + primary + " %tuple:count -5", "-5\n"},
		{"touch " + primary + " " + order + " --ttl 1h", ""},
		{"get " + primary + " " + order, order},
		{"get " + primary + " %tuple:order,10", "%tuple:"},
		{"count " + primary + " --prefix " + order, "2\n"},
		{"ls %tuple:customer", primary + "\n"},
		{"ls --prefix %tuple:customer", primary + "\n"},
		{"scan --prefix %tuple:customer", primary + "  " + order + ",line,2"},
		{"export " + primary + " --prefix " + order, `"primary":"'customer\u0000'0042\u0000","secondary":"'order\u0000a1"`},
		{"big", primary + "  " + order},
		{"role teller --primary " + primary + " --allow read", ""},
		{"role teller --prefix %tuple:branch --allow read --add", ""},
		{"roles", primary + "  read"},
		{"roles", "%tuple:branch*"},
		{"roles --json", `"'branch\u0000"`},
		{"eviction", "%tuple:page"},
		{"eviction --json", `"'page\u0000"`},
		{"del " + primary + " --range --prefix " + order, "deleted 2 keys of primary " + primary + " with prefix " + order + "\n"},
		{`put 100% a\x00b%00 literal`, ""},
		{"export 100%", `"primary":"100%","secondary":"a\\x00b%00"`},
	} {
		args := append([]string{"--server", server, "--token-file", filepath.Join(dir, "data", "admin.token")}, strings.Fields(step[0])...)
		cachectl(t, args...).want(t, exitOK, step[1])
	}
}

// A marked form that is incomplete, such as one with an unset shell variable, must not select other keys.
func TestMalformedKeysAreRefused(t *testing.T) {
	for _, word := range []string{"%tuple:", "%tuple:order,", "%tuple:007", "%tuple:@yesterday", "%bytes:", "%bytes:%0"} {
		cachectl(t, "del", "orders", "--range", "--prefix", word).want(t, exitUsage, word)
		cachectl(t, "del", word, "--range").want(t, exitUsage, word)
		cachectl(t, "history", "file:///archive", "orders", word).want(t, exitUsage, word)
		cachectl(t, "audit-key", "orders", word).want(t, exitUsage, word)
	}
}
