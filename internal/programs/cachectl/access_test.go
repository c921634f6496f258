package cachectl

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/roles"
)

// roleServer keeps roles as a server does, and makes tokens.
type roleServer struct {
	roles   map[string]roles.Role
	revoked []string
}

func (s *roleServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	name := strings.TrimPrefix(r.URL.Path, "/api/auth/roles/")
	var answer any = map[string]bool{"ok": true}
	switch {
	case r.URL.Path == "/api/auth/roles":
		var file roles.File
		for _, name := range slices.Sorted(maps.Keys(s.roles)) {
			file.Roles = append(file.Roles, s.roles[name])
		}
		answer = file
	case r.URL.Path == "/api/auth/tokens":
		answer = tokenJSON{Token: "dc1_secret", ID: "4711", Subject: "payments"}
	case strings.HasPrefix(r.URL.Path, "/api/auth/tokens/"):
		s.revoked = append(s.revoked, strings.TrimPrefix(r.URL.Path, "/api/auth/tokens/"))
	case name != r.URL.Path && (r.Method == http.MethodPut || r.Method == http.MethodPost):
		var in roles.Role
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		}
		in.Name = name
		if have := s.roles[name].Rules; r.Method == http.MethodPost {
			in.Rules = append(have, slices.DeleteFunc(in.Rules, func(rule roles.Rule) bool { return strings.Contains(rulesText(have...), rulesText(rule)) })...)
		}
		if role, err := in.Parse(); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		} else {
			s.roles[name] = roles.Of(role)
		}
	case name != r.URL.Path && r.Method == http.MethodDelete:
		delete(s.roles, name)
	}
	_ = json.NewEncoder(w).Encode(answer)
}

// TestRolesOfAFile: the sample role of docs/security.md is made rule by rule, no rule goes in silence, and roles come back from
// the file that they were listed in.
func TestRolesOfAFile(t *testing.T) {
	s := &roleServer{roles: map[string]roles.Role{"admin": {Name: "admin", Rules: []roles.Rule{{Allow: []string{"secure"}}}}}}
	server := httptest.NewServer(s)
	defer server.Close()
	ctl := func(args ...string) result { return cachectl(t, append(args, "--server", server.URL)...) }
	ctl("role", "teller", "--prefix", "account-", "--allow", "read,write").want(t, exitOK, "done")
	ctl("role", "teller", "--prefix", "account-", "--allow", "write,read").want(t, exitOK, "done") // a script runs again
	ctl("role", "teller", "--prefix", "account-vip-", "--deny", "write").want(t, exitUsage, "has other rules (account-* allow read,write): use --add to keep them")
	for range 2 {
		ctl("role", "teller", "--prefix", "account-vip-", "--deny", "write", "--add").want(t, exitOK, "done")
	}
	role := s.roles["teller"]
	sample := cache.Role{Name: "teller", Rules: []cache.Rule{
		{Range: cache.PrimaryPrefix("account-"), Allow: cache.MayRead | cache.MayWrite},
		{Range: cache.PrimaryPrefix("account-vip-"), Deny: cache.MayWrite},
	}}
	if got, err := role.Parse(); err != nil || !slices.Equal(got.Rules, sample.Rules) {
		t.Errorf("%+v, %v", got, err)
	}
	ctl("role", "auditor", "--allow", "audit,monitor").want(t, exitOK, "done")
	file := filepath.Join(t.TempDir(), "roles.json")
	listed := ctl("roles", "--json").want(t, exitOK, "account-vip-").out
	if err := os.WriteFile(file, []byte(listed), 0o600); err != nil {
		t.Fatal(err)
	}
	before := maps.Clone(s.roles)
	ctl("role", "teller", "--prefix", "b", "--allow", "read", "--replace").want(t, exitOK, "done")
	ctl("role", "extra", "--allow", "read").want(t, exitOK, "done")
	delete(s.roles, "auditor")
	changed := maps.Clone(s.roles)
	ctl("roles", "apply", file, "--dry-run", "--prune").want(t, exitOK, "admin: unchanged\nauditor: created\nextra: deleted\nteller: changed\n")
	if fmt.Sprint(changed) != fmt.Sprint(s.roles) {
		t.Errorf("a dry run changed %v to %v", changed, s.roles)
	}
	ctl("roles", "apply", file).want(t, exitOK, "teller: changed")
	ctl("roles", "apply", file, "--prune").want(t, exitOK, "extra: deleted")
	if got := ctl("roles", "--json").out; got != listed || len(s.roles) != len(before) {
		t.Errorf("got %s\nwant %s", got, listed)
	}
	with(t, `{"roles":[{"name":"a","rules":[{"allow":["read"]}]},{"name":"b","rules":[{"allow":["raed"]}]}]}`, "roles", "apply", "-", "--server", server.URL).
		want(t, exitUsage, `role "b": `)
	if _, ok := s.roles["a"]; ok {
		t.Error("a part of a file with a fault was applied")
	}
	if err := os.WriteFile(file, []byte(`{"roles":[]}`), 0o600); err != nil {
		t.Fatal(err)
	}
	ctl("roles", "apply", file, "--prune").want(t, exitOK, "teller: deleted")
	if _, ok := s.roles["admin"]; !ok || len(s.roles) != 1 {
		t.Errorf("left are %v", s.roles)
	}
}

// full is a disk without room.
type full struct{}

func (full) Write([]byte) (int, error) { return 0, errors.New("no space left on device") }

// TestOutputThatIsLost: a command whose answer nobody gets has failed, and a token that nobody has is revoked.
func TestOutputThatIsLost(t *testing.T) {
	s := &roleServer{roles: map[string]roles.Role{}}
	server := httptest.NewServer(s)
	defer server.Close()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("0123456789abcdef"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{
		"--help", "help drain", "--version", "completion bash", "completion fish", "roles", "roles --json", "role r --allow read", "tokens",
		"token payments --roles r", "token payments --roles r --json", "revoke x", "audit-key a b --secret " + secret,
		"certs n1 --dir " + filepath.Join(t.TempDir(), "certs"),
	} {
		var said strings.Builder
		args := append(strings.Fields(command), "--server", server.URL)
		if command == "--help" || command == "--version" {
			args = strings.Fields(command)
		}
		none := func(string) (string, bool) { return "", false }
		code := run(t.Context(), args, terminal{none, strings.NewReader(""), full{}, io.Writer(&said)})
		if code != exitFailed || !strings.Contains(said.String(), "cannot write the output: no space left on device") {
			t.Errorf("cachectl %s: exit code %d, %s", command, code, &said)
		}
	}
	if !slices.Equal(s.revoked, []string{"4711", "4711", "x"}) {
		t.Errorf("revoked: %q", s.revoked)
	}
}

// A primary that looks like a prefix is none, so the rule that corrects the slip is added.
func TestRulesThatLookAlike(t *testing.T) {
	s := &roleServer{roles: map[string]roles.Role{}}
	server := httptest.NewServer(s)
	defer server.Close()
	cachectl(t, "role", "teller", "--primary", "vip-*", "--deny", "write", "--server", server.URL).want(t, exitOK, "done")
	cachectl(t, "role", "teller", "--prefix", "vip-", "--deny", "write", "--add", "--server", server.URL).want(t, exitOK, "done")
	if got := rulesText(s.roles["teller"].Rules...); got != `'vip-*' deny write; vip-* deny write` {
		t.Error(got)
	}
}

// If a role of a file is refused, the output names it and those that were changed before.
func TestRolesAppliedInPart(t *testing.T) {
	s := &roleServer{roles: map[string]roles.Role{}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == rolePath("b") {
			http.Error(w, `{"error": {"code": "too_large", "message": "no room"}}`, http.StatusRequestEntityTooLarge)
			return
		}
		s.ServeHTTP(w, r)
	}))
	defer server.Close()
	got := with(t, `{"roles":[{"name":"a"},{"name":"b"},{"name":"c"}]}`, "roles", "apply", "-", "--server", server.URL).want(t, exitFailed, "role b: no room")
	if got.out != "a: created\n" {
		t.Errorf("printed %q", got.out)
	}
}

// An operator who is told only that the sum of an add was not printed would repeat the add.
func TestOutputOfAWriteIsLost(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"sum": 100, "version": 7}`)
	}))
	defer server.Close()
	for command, want := range map[string]string{
		"add account balance 100": "was applied; do not repeat it", "put account balance 100 --json": `"outcome":"applied"`,
		"undrain node2": "was applied", "remove node2 --json": `"outcome":"applied"`, "backup monday": "was applied", "revoke k1": "was applied", "rebalance": "was applied",
		"nodes": "", "drain node2 --dry-run --json": "", "token ann --roles teller": "was revoked",
	} {
		var said strings.Builder
		none := func(string) (string, bool) { return "", false }
		code := run(t.Context(), append(strings.Fields(command), "--server", server.URL), terminal{none, strings.NewReader(""), full{}, &said})
		if code != exitFailed || !strings.Contains(said.String(), want) || strings.Contains(said.String(), "applied") != strings.Contains(want, "applied") {
			t.Errorf("cachectl %s: exit code %d, %s", command, code, &said)
		}
	}
}

// A bound with several colons may be split elsewhere than its author expects, which changes the keys that the rule covers.
func TestRolesFileWithAmbiguousBound(t *testing.T) {
	const file = `{"roles":[{"name":"a","rules":[{"start":"user:1000:","end":"user:2000:","allow":["read"]}]}]}`
	got := with(t, file, "roles", "apply", "-", "--dry-run", "--server", fakeServer(t, nil)).want(t, exitOK, "a: created")
	if !strings.HasPrefix(got.errors, "warning: ") || !strings.Contains(got.errors, "user:1000:") {
		t.Errorf("standard error: %q", got.errors)
	}
}
