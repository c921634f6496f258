package server

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"

	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
)

// printCheck does the work of --check for valid settings, and returns the exit code.
func printCheck(from *sources, stderr io.Writer) int {
	c := from.config
	if !c.passesCheck(stderr) {
		return exitUsage
	}
	if c.cluster.expectInferred {
		c.cluster.expect = 1 + c.otherSeeds() // which may include the certified name
	}
	if stored := readDirIdentity(c.storeDir()); stored.Shards > 0 {
		for name, value := range map[string]string{"node-id": stored.NodeID, "shards": strconv.Itoa(stored.Shards)} {
			if from.from[name] == "" {
				_ = from.set(name, value, "data directory") // the node has accepted them before
			}
		}
	}
	return printResult(from.String())
}

// passesCheck runs the preflight and prints its findings. It reports false if a start would certainly fail.
func (c *config) passesCheck(stderr io.Writer) bool {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	started := *c // --check prints what was set, not what the start makes of it
	if err := started.adoptStoredState(ctx); err != nil {
		_, _ = fmt.Fprintf(stderr, "cache_server: %v\n", err)
		return false
	}
	c.certifiedName = started.certifiedName
	found := started.preflight(ctx)
	for _, err := range found.certain {
		_, _ = fmt.Fprintf(stderr, "cache_server: %s\n", archiveurl.Redact(err.Error()))
	}
	warnings := append(found.notes, c.resourceWarnings()...)
	for _, err := range found.doubtful {
		warnings = append(warnings, archiveurl.Redact(err.Error()))
	}
	for _, warning := range warnings {
		_, _ = fmt.Fprintf(stderr, "cache_server: warning: %s\n", warning)
	}
	return len(found.certain) == 0
}

// String returns a line for each setting, with its effective value and its origin.
func (s *sources) String() string {
	stated := s.config.derivedDefaults()
	for _, g := range flagGroups() {
		for _, f := range g.help() {
			stated[f.name] = cmp.Or(stated[f.name], f.standard)
		}
	}
	var b strings.Builder
	table := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	s.flags.VisitAll(func(f *flag.Flag) {
		_, _ = fmt.Fprintf(table, "--%s\t%s\t%s\n", f.Name, s.effective(f, stated), s.origin(f))
	})
	_ = table.Flush() // a Builder takes all
	return b.String()
}

// effective returns the value of a flag. A zero that selects a default is replaced with the default, which may be another flag.
func (s *sources) effective(f *flag.Flag, defaults map[string]string) string {
	value := f.Value.String()
	givenFalse := value == "false" && s.from[f.Name] != ""
	zero := slices.Contains([]string{"", "0", "0s", "false"}, value)
	if !zero || givenFalse || value != f.DefValue || defaults[f.Name] == "" {
		return strings.ReplaceAll(value, "\n", " ")
	}
	if other := s.flags.Lookup(strings.TrimPrefix(defaults[f.Name], "--")); other != nil && strings.HasPrefix(defaults[f.Name], "--") {
		return s.effective(other, defaults)
	}
	return defaults[f.Name]
}

// derivedDefaults returns the defaults that depend on other settings.
func (c *config) derivedDefaults() map[string]string {
	return map[string]string{
		"admin-token-file": cmp.Or(c.tokenFile(), "none"),
		"advertise":        c.certifiedName,
		"cluster-port":     strconv.Itoa(int(c.port) + clusterPortOffset),
		"max-batch-ops":    strconv.Itoa(c.batchOps()),
		"max-value-mb":     strconv.Itoa(c.valueBytes() >> 20),
		"redis-advertise":  cmp.Or(c.redisOptions().Advertise, "the address that the client dialed"),
	}
}

func (s *sources) origin(f *flag.Flag) string {
	origin := s.from[f.Name]
	switch {
	case origin == "" && f.Value.String() != f.DefValue:
		return "implied by other settings"
	case origin == "":
		return "default"
	}
	if loser := s.overridden[f.Name]; loser != "" {
		origin += " (overrides " + loser + ")"
	}
	if needs := s.unmet(f); needs != "" {
		origin += " (no effect without " + needs + ")"
	}
	return origin
}

// A prerequisite is what some settings have no effect without. They are accepted all the same, so that one file can serve
// several environments.
type prerequisite struct {
	what     string
	met      bool
	prefixes []string // of the flags that need it
}

func (c *config) prerequisites() []prerequisite {
	usesS3 := slices.ContainsFunc([]string{c.archive.url, c.restore, c.standby.source}, func(url string) bool {
		return archiveurl.Is(url) && archiveurl.Dir(url) == ""
	})
	return []prerequisite{
		{"a cluster", c.clustered(), []string{"cluster-name", "max-clock-offset", "read-leases", "require-node-id", "snapshot-mb-per-sec", "tls-server-name"}},
		{"replicas", !c.cluster.noReplicas, []string{"expect", "memtable-mb", "block-cache-mb", "read-cache-mb"}},
		{"--api-tls-cert", c.apiCert != "", []string{"api-tls-aead-only", "api-tls-min-version"}},
		{"--redis-port", c.redis.port != "", []string{"redis-"}},
		{"--redis-sentinel-port", c.redis.sentinelPort != "", []string{"redis-advertise", "redis-sentinel-name"}},
		{"--backup-every", c.backupEvery != 0, []string{"backup-keep", "backup-roles"}},
		{"--archive", c.archive.url != "", []string{"archive-"}},
		{"an s3:// URL", usesS3, []string{"s3-"}},
		{"--restore", c.restore != "", []string{"restore-unencrypted", "restore-drop-request-ids"}},
		{"--log-dir", c.logDir != "", []string{"log-files", "log-max-mb"}},
		{"--monitoring", c.monitoring, []string{"metrics-"}},
		{"--alert-webhook", c.alertWebhook != "", []string{"alert-format", "alert-secret-file"}},
	}
}

// unmet returns the prerequisite that a changed setting lacks, or "".
func (s *sources) unmet(f *flag.Flag) string {
	for _, p := range s.config.prerequisites() {
		needed := slices.ContainsFunc(p.prefixes, func(prefix string) bool { return strings.HasPrefix(f.Name, prefix) })
		if needed && !p.met && f.Value.String() != f.DefValue {
			return p.what
		}
	}
	return ""
}

// logIneffective reports the given values that are not in force.
func (s *sources) logIneffective(log *slog.Logger) {
	s.flags.VisitAll(func(f *flag.Flag) {
		if loser := s.overridden[f.Name]; loser != "" {
			log.Info("a setting is overridden", "setting", "--"+f.Name, "ignored", loser, "in_force", s.from[f.Name])
		}
		if needs := s.unmet(f); needs != "" {
			log.Warn("a setting has no effect without "+needs, "setting", "--"+f.Name, "origin", s.from[f.Name])
		}
	})
}
