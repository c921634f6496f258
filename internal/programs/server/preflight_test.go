package server

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"io"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/server/logbook"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// installation is the files of a one-node cluster with TLS, encryption and an audit log, which has run once.
type installation struct {
	t     *testing.T
	dir   string
	flags map[string]string
	log   bytes.Buffer // of the last start
}

func (in *installation) path(name string) string { return filepath.Join(in.dir, name) }

func (in *installation) must(err error) {
	in.t.Helper()
	if err != nil {
		in.t.Fatal(err)
	}
}

func newInstallation(t *testing.T) *installation {
	in := &installation{t: t, dir: t.TempDir()}
	for _, name := range []string{"certs", "other"} {
		ca, err := security.NewDevCA(in.path(name), "default")
		in.must(err)
		for _, node := range []string{"a", "b"} {
			_, err := ca.Issue(node, "127.0.0.1")
			in.must(err)
		}
	}
	in.must(cache.NewKeyFile(in.path("other.key")))
	for name, text := range map[string]string{"text": "short", "empty": "", "vault": strings.Repeat("f1", 32)} {
		in.must(os.WriteFile(in.path(name), []byte(text), 0o600))
	}
	in.flags = map[string]string{
		"data-dir": "@data", "node-id": "a", "shards": "2", "key-file": "@master.key", "port": "0", "metrics-port": "0", "cluster-port": "0", "log-dir": "",
		"tls-cert": "@certs/a.pem", "tls-key": "@certs/a.key", "tls-ca": "@certs/ca.pem", "api-tls-cert": "@certs/a.pem", "api-tls-key": "@certs/a.key",
		"audit-dir": "@audit", "audit-key-secret": "@audit.secret", "backup-root": "@backups", "auth": "true",
	}
	in.must(in.start(in.args()))
	return in
}

// args returns the command line after some changes. "name=value" sets a flag, "name" removes it, and @ stands for the directory.
func (in *installation) args(changes ...string) (args []string) {
	flags := maps.Clone(in.flags)
	for _, change := range changes {
		name, value, sets := strings.Cut(change, "=")
		if flags[name] = value; !sets {
			delete(flags, name)
		}
	}
	for name, value := range flags {
		args = append(args, "--"+name+"="+strings.ReplaceAll(value, "@", in.dir+"/"))
	}
	return args
}

// start starts and stops the server.
func (in *installation) start(args []string) error {
	cfg, err := parseConfig(args, environment())
	if err != nil {
		return err
	}
	book, err := cfg.openLogs(io.Discard)
	if err = errors.Join(err, book.Close()); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(in.t.Context())
	defer stop()
	in.log.Reset()
	return serve(ctx, cfg, logbook.From(slog.New(slog.NewTextHandler(&in.log, nil))), func(ports) { stop() })
}

// check runs --check, and returns its exit code and what it wrote to stderr.
func (in *installation) check(args []string) (code int, said string) {
	var stderr bytes.Buffer
	var cfg config
	from, err := cfg.parse(append(args, "--check"), environment())
	if err != nil {
		return exitUsage, err.Error()
	}
	if !from.config.passesCheck(&stderr) {
		code = exitUsage
	}
	return code, stderr.String()
}

// files returns the size and time of everything in the directory.
func (in *installation) files() map[string][2]int64 {
	files := map[string][2]int64{}
	in.must(filepath.Walk(in.dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			files[path] = [2]int64{info.Size(), info.ModTime().UnixNano()}
		}
		return err
	}))
	return files
}

// brokenSettings returns changes with which the server cannot start. Each begins with the flag that it is about.
func brokenSettings() [][]string {
	return [][]string{
		{"api-tls-cert=@certs/a.crt"}, {"api-tls-cert=@text"}, {"api-tls-key=@certs/b.key"},
		{"tls-cert=@missing"}, {"tls-key=@certs/b.key"}, {"tls-ca=@other/ca.pem"}, {"tls-ca=@empty"},
		{"require-node-id=true", "tls-cert=@certs/b.pem", "tls-key=@certs/b.key"},
		{"key-file"}, {"key-file=@mater.key"}, {"key-file=@other.key"}, {"key-file=@text"}, {"key-command=cat @vault", "key-file"},
		{"shards=1024"}, {"node-id=b"}, {"cluster-name=bank"}, {"cluster-port", "tls-cert", "tls-key", "tls-ca", "listen-address=0.0.0.0"},
		{"data-dir=@data", "restore=@backups"}, {"restore=@missing"},
		{"identities=@missing"}, {"identities=@text"},
		{"audit-dir=@text", "audit-key-secret"}, {"audit-dir=@data/audit"}, {"audit-key-secret=@missing"}, {"audit-key-secret=@text"},
		{"backup-root=@text"}, {"backup-root=@data/backups", "backup-every=1h"}, {"log-dir=@text/logs"},
		{"archive=file://@data/archive"}, {"s3-ca=@missing", "archive=s3://bucket/prefix", "s3-endpoint=https://127.0.0.1:1"},
		{"standby-source=s3://bucket/prefix", "archive=file://@archive", "s3-ca=@text", "s3-endpoint=https://127.0.0.1:1"},
		{"alert-secret-file=@missing", "alert-format=dingtalk", "alert-webhook=http://127.0.0.1:1/"},
		{"alert-secret-file=@empty", "alert-format=dingtalk", "alert-webhook=http://127.0.0.1:1/"},
		{"config=@missing"},
	}
}

// harmlessSettings returns changes that look wrong, but do not keep the server from starting.
func harmlessSettings() [][]string {
	return [][]string{
		{"node-id", "shards"}, {"key-file=@missing.key,@master.key"}, {"key-file=@master.key,@missing.key"},
		{"admin-token-file=@missing/token"}, {"backup-root=@new/backups", "backup-every=1h"}, {"archive=file://@new/archive"},
		{"tls-cert=@certs/b.pem", "tls-key=@certs/b.key"},
		{"cluster-port", "tls-cert", "tls-key", "tls-ca"}, // on a loopback address, a former member stays one
	}
}

// TestCheckAgreesWithTheStart breaks each setting that names a file, a key or a fact in the data directory.
func TestCheckAgreesWithTheStart(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	in, covered := newInstallation(t), map[string]bool{"recover": true} // which makes a directory instead of starting
	for i, changes := range slices.Concat(brokenSettings(), harmlessSettings()) {
		name, _, _ := strings.Cut(changes[0], "=")
		covered[name] = true
		before := in.files()
		code, said := in.check(in.args(changes...))
		if !maps.Equal(before, in.files()) {
			t.Errorf("%q: --check has changed files", changes)
		}
		err, broken := in.start(in.args(changes...)), i < len(brokenSettings())
		if (err != nil) != broken || (code != 0) != broken {
			t.Errorf("%q: the start returns %v, and --check exits with %d: %s", changes, err, code, said)
		}
	}
	flags(new(config)).VisitAll(func(f *flag.Flag) {
		kind, _ := flag.UnquoteUsage(f)
		if slices.Contains([]string{"file", "directory", "directories", "command", "source"}, kind) && !covered[f.Name] {
			t.Errorf("--%s names a %s, and no case breaks it", f.Name, kind)
		}
	})
}

func TestFailedStartLogsAllObstacles(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	in := newInstallation(t)
	if err := in.start(in.args("api-tls-cert=@certs/a.crt", "shards=1024")); err == nil {
		t.Fatal("the server has started")
	}
	if log := in.log.String(); !strings.Contains(log, "a.crt") || !strings.Contains(log, "1024") {
		t.Errorf("the log lacks an obstacle: %s", log)
	}
}

// TestCheckOnlyWarnsOfWhatMayPass: on another machine, beside the running server, and without a service.
func TestCheckOnlyWarnsOfWhatMayPass(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	in := newInstallation(t)
	cfg, err := parseConfig(in.args(), environment())
	in.must(err)
	_, stop := startServe(t, cfg)
	defer func() { in.must(stop()) }()
	for warning, changes := range map[string][]string{
		"":                             nil,
		"a.crt":                        {"data-dir=@elsewhere", "api-tls-cert=@certs/a.crt"},
		"is not in":                    {"data-dir=@elsewhere", "tls-ca=@other/ca.pem"},
		"will create a new master key": {"data-dir=@elsewhere", "key-file=@new.key"},
		"the key command":              {"key-file", "key-command=false"},
	} {
		if code, said := in.check(in.args(changes...)); code != 0 || !strings.Contains(said, warning) || (said == "") != (warning == "") {
			t.Errorf("%q: exit code %d: %s", changes, code, said)
		}
	}
	if exists(in.dir, "elsewhere") || exists(in.dir, "new.key") {
		t.Error("--check has created files")
	}
}

func TestSettingsThatExceedTheMemoryLimit(t *testing.T) {
	for _, c := range []struct {
		limitMB uint64
		args    string
		want    []string
	}{
		{2048, "", nil},
		{256, "", []string{"at least 640 MiB", "--request-memory-mb is 512"}},
		{256, "--memtable-mb=8 --block-cache-mb=16 --read-cache-mb=8 --request-memory-mb=64", nil},
		{512, "--memtable-mb=16 --block-cache-mb=64 --read-cache-mb=32 --request-memory-mb=64", nil},
	} {
		cfg, err := parseConfig(strings.Fields(c.args), environment())
		if notes := cfg.memoryNotes(c.limitMB << 20); err != nil || !slices.EqualFunc(notes, c.want, strings.Contains) {
			t.Errorf("%d MiB with %q: %q, %v", c.limitMB, c.args, notes, err)
		}
	}
}
