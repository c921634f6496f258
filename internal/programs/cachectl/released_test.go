package cachectl

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// recorder starts a server that accepts every request. requests returns "METHOD URL BODY" for each API request.
func recorder(t *testing.T) (address string, requests func() string) {
	var mu sync.Mutex
	var seen []string
	address = listening(t, func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body) // a truncated body fails the comparison
		mu.Lock()
		defer mu.Unlock()
		if r.URL.Path != "/healthz" {
			seen = append(seen, strings.TrimSpace(fmt.Sprintf("%s %s %s", r.Method, r.URL, body)))
		}
		if strings.HasSuffix(r.URL.Path, "/missing") {
			http.Error(w, `{"error": {"code": "not_found", "message": "not found"}}`, http.StatusNotFound)
			return
		}
		if strings.HasSuffix(r.URL.Path, "/denied") {
			http.Error(w, `{"error": {"code": "permission_denied", "message": "denied", "outcome": "not_applied"}}`, http.StatusForbidden)
			return
		}
		if r.Method == http.MethodGet && strings.HasPrefix(r.URL.Path, "/api/kv/") {
			w.Header().Set("ETag", `"7"`)
			fmt.Fprint(w, "value")
			return
		}
		fmt.Fprint(w, `{"ok": true, "version": 7, "sum": 1}`)
	})
	return address, func() string {
		mu.Lock()
		defer mu.Unlock()
		return strings.Join(seen, "\n")
	}
}

// fieldsOf returns the sorted field names of a JSON object, and those of the error if it has one. It returns "" for other text.
func fieldsOf(text string) string {
	var object map[string]json.RawMessage
	if json.Unmarshal([]byte(text), &object) != nil {
		return ""
	}
	if inner, ok := object["error"]; ok {
		return "error: " + fieldsOf(string(inner))
	}
	return strings.Join(slices.Sorted(maps.Keys(object)), " ")
}

// Every command line that a release accepted keeps its requests, its exit code and its JSON fields. @ is the server.
func TestReleasedInvocations(t *testing.T) {
	const item, failure = "primary secondary value version", "error: code message"
	for _, tc := range []struct {
		line     string
		code     int
		requests string
		fields   string
	}{
		{"get a b --server @ --json", 0, "GET /api/kv/a/b", item},
		{"get a b -server @ -json", 0, "GET /api/kv/a/b", item},
		{"-json -server=@ get a b", 0, "GET /api/kv/a/b", item},
		{"--server @ get -json a -timeout 1d b", 0, "GET /api/kv/a/b", item},
		{"-json -server @ get a b -json=false", 0, "GET /api/kv/a/b", ""},
		{"-timeout 0 -server @ -- get a b --json=1", 0, "GET /api/kv/a/b", item},
		{"-server @ get a --v -stale", 0, "GET /api/kv/a/?consistency=stale&max_staleness=5s", ""},
		{"-server @ get help", 0, "GET /api/kv/help/", ""},
		{"-server @ add a b -3", 0, "POST /api/kv/a/b?add=-3", ""},
		{"-server @ add a b -min -10 -3 --max=-1 -json", 0, "POST /api/kv/a/b?add=-3&max=-1&min=-10", "sum version"},
		{"-server @ add -1 -2 -3", 0, "POST /api/kv/-1/-2?add=-3", ""},
		{"-server @ put a b -1.5kg -ttl 2d -json", 0, "PUT /api/kv/a/b?ttl=48h0m0s -1.5kg", "version"},
		{"-server @ put a b -", 0, "PUT /api/kv/a/b -", ""},
		{"-server @ put a b -- --json", 0, "PUT /api/kv/a/b --json", ""},
		{"-server @ put a -- -h --", 0, "PUT /api/kv/a/-h --", ""},
		{"-server @ touch a b -ttl=30m", 0, "POST /api/kv/a/b?touch=true&ttl=30m0s", ""},
		{"-server @ del -if-version 7 a b -json", 0, "DELETE /api/kv/a/b", "version"},
		{"-server @ scan -n 5 -keys-only -reverse", 0, "GET /api/scan?keys_only=true&limit=5&reverse=true", ""},
		{"-server @ scan --n=0x10", 0, "GET /api/scan?limit=16", ""},
		{"-server @ scan -prefix -x", 0, "GET /api/scan?end=-y%3A&limit=100&start=-x%3A", ""},
		{"-server @ slow -json", 0, "GET /api/monitoring/slow?cluster=true&n=20", "slow unreachable"},
		{"-server @ hot --n 2000 -by bytes -json", 0, "GET /api/monitoring/hotkeys?cluster=true&n=2000", "hotkeys unreachable"},
		{"-server @ events", 0, "GET /api/monitoring/events?n=50", ""},
		{"-server @ events -n=3", 0, "GET /api/monitoring/events?n=3", ""},
		{"-server @ doctor -json", 0, "GET /api/health", "ok problems"},
		{"-server @ drain -dry-run n1", 0, "POST /api/cluster/nodes/n1/drain?dry_run=true", ""},
		{"-server @ remove n1 -force", 0, "DELETE /api/cluster/nodes/n1?force=true", ""},
		{"-server @ backup -roles b -json", 0, `POST /api/storage/backup {"path":"b","roles":true}`, "path progress took_ms verified"},
		{"-server @ token -roles r s", 0, `POST /api/auth/tokens {"roles":["r"],"subject":"s","ttl":""}`, ""},
		{"-server @ version -json", 0, "GET /api/cluster/reports?n=1", "cachectl nodes"},
		{"-server @ get a missing -json", 1, "GET /api/kv/a/missing", failure},
		{"-server @ put a denied c -json", 3, "PUT /api/kv/a/denied c", failure},
		{"", 0, "", ""},
		{"-h", 0, "", ""},
		{"-help nonsense", 0, "", ""},
		{"help put a b c", 0, "", ""},
		{"put -help --nonsense", 0, "", ""},
		{"-version del a", 0, "", ""},
		{"help nonsense", 2, "", ""},
		{"-json nonsense", 2, "", failure},
		{"get a -json -nonsense", 2, "", failure},
		{"get a --version", 2, "", ""},
		{"get a ---json", 2, "", ""},
		{"get a -json=perhaps", 2, "", ""},
		{"scan -n", 2, "", ""},
		{"status extra", 2, "", ""},
	} {
		server, requests := recorder(t)
		got := cachectl(t, strings.Fields(strings.ReplaceAll(tc.line, "@", server))...)
		if got.code != tc.code || requests() != tc.requests || fieldsOf(got.out+got.errors) != tc.fields {
			t.Errorf("cachectl %s: got %+v after the requests %q; want %+v", tc.line, got, requests(), tc)
		}
	}
}

// The commands and flags of all releases still exist, with one dash and with two. = marks a flag with a value.
func TestReleasedFlags(t *testing.T) {
	for _, line := range []string{
		"status server= token-file= ca= json timeout=", "doctor", "top every= rounds=", "slow n= since=", "hot n= by=", "big top=", "alerts",
		"events n=", "nodes", "shards", "repairs", "get stale v", "put if-version= ttl=", "add if-version= ttl= min= max=", "touch if-version= ttl=",
		"del if-version= range prefix=", "scan stale v n= prefix= keys-only reverse", "watch prefix= snapshot cursor=", "mget stale v", "mput",
		"can-stop", "compare", "drain leaders-only dry-run force", "undrain", "remove force", "settings replication-factor= dead-node-grace=",
		"rebalance", "leader", "backup verify roles", "backups", "verify", "rekey key-file=", "restore into= key-file= shards= roles",
		"check key-file=", "audit", "audit-key secret=", "flush", "compact", "rotate-keys", "role primary= prefix= allow= deny= add replace",
		"roles dry-run prune", "token roles= ttl=", "tokens", "renew ttl=", "revoke", "bundle o= since= keys", "certs dir= cluster=", "version", "completion",
		// Since 0.2.0.
		"count prefix= stale", "del dry-run", "get verbose", "ls limit= n= prefix= reverse stale", "mget verbose", "scan limit= verbose",
		"export bom delimiter= format= prefix=", "import delimiter= dry-run encoding= format= from= from-ca= ignore-unknown match= timezone=",
		"import expires-column= primary-column= secondary-column= value-column=", "alerts test", "bundle output=", "events limit=",
		"hot limit=", "slow limit=", "eviction clear set=page:=2GiB", "archive key-file= lineage= s3-ca= s3-endpoint= s3-path-style s3-region=",
		"restore restore-lineage= restore-to= restore-unencrypted s3-ca= s3-endpoint= s3-path-style s3-region=",
		// Since 0.3.0.
		"export consistent", "import if-absent to-db=", "status client-cert= client-key=", "init if-absent port= redis-port=", "regroup",
		"settings leader-zones=", "standby force to=", "upgrade", "archive full key-command=",
		"history from= key-command= key-file= lineage= prefix= s3-ca= s3-endpoint= s3-path-style s3-region= to= unencrypted",
		"rekey key-command=", "restore key-command=", "check key-command=", "whoami",
		// Since 0.4.0.
		"add drill", "count drill", "del drill", "export drill", "get drill", "import drill", "ls drill", "mget drill", "mput drill",
		"put drill", "scan drill", "touch drill", "watch drill", "restore standby-source=",
		"standby drill key-command= key-file= max-lag=1s s3-ca= s3-endpoint= s3-path-style s3-region= standby-s3-endpoint= target= target-token-file=",
		// Since 0.5.0.
		"can-stop permanently",
		// Since 0.6.0.
		"certs shared", "tables",
	} {
		for _, dashes := range []string{"-", "--"} {
			words := strings.Fields(line)
			args := words[:1:1]
			for _, flag := range words[1:] {
				name, value, hasValue := strings.Cut(flag, "=")
				if args = append(args, dashes+name); hasValue {
					args = append(args, cmp.Or(value, "0"))
				}
			}
			cachectl(t, append(args, "--help")...).want(t, exitOK, "Usage:\n  cachectl "+words[0])
		}
	}
}

// Every command has a valid example, and the help spells long flags with two dashes only.
func TestHelp(t *testing.T) {
	oneDash, redirection := regexp.MustCompile(`\s-[a-z]{2}`), regexp.MustCompile(` [<>].*`)
	for _, g := range groups() {
		for _, spec := range g.commands {
			help := cachectl(t, "help", spec.name).want(t, exitOK, "Examples:\n  cachectl "+spec.name).want(t, exitOK, " --json ").out
			if oneDash.MatchString(help) {
				t.Errorf("help %s spells a long flag with one dash:\n%s", spec.name, help)
			}
			for example := range strings.Lines(spec.example) {
				if err := parseOnly(strings.Fields(redirection.ReplaceAllString(example, ""))); err != nil {
					t.Errorf("cachectl %s: %v", example, err)
				}
			}
		}
	}
}

// parseOnly validates a command line without running it.
func parseOnly(args []string) error {
	c := &call{env: func(string) (string, bool) { return "", false }}
	root := c.newRoot()
	args, err := c.normalize(root, args)
	if err != nil {
		return err
	}
	cmd, args, err := root.Find(args)
	if err != nil {
		return err
	}
	if err := cmd.ParseFlags(args); err != nil {
		return err
	}
	return cmd.ValidateArgs(cmd.Flags().Args())
}
