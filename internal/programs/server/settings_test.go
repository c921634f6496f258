package server

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/programs/server/configfile"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// The tests in this file run over the table of flags, so they cover a new setting without a change.

// sampleValues are tried in turn for each setting. All are valid YAML.
var sampleValues = []string{
	"true", "false", "2", "48", "7000", "2h", "0.5", "127.0.0.2", "/srv/sample", "node2:8080", "https://localhost/sample", "file:///srv/sample",
	"warn", "json", "slack", "a=1GiB", "AES256", "zone=a", "2027-01-01T00:00:00Z", "abcd1234", "1.3",
}

// surroundings are other settings that some settings need. The first is none.
var surroundings = [][]string{
	nil,
	{"--auth=true", "--api-tls-cert=/srv/a.pem", "--api-tls-key=/srv/a.key"},
	{"--cluster-port=7001", "--tls-cert=/srv/a.pem", "--tls-key=/srv/a.key", "--tls-ca=/srv/ca.pem", "--seeds=node3:8080", "--expect=3", "--zone=a"},
	{"--archive=s3://bucket/cache", "--audit-dir=/srv/audit", "--backup-every=1h", "--redis-port=6379", "--redis-sentinel-port=26379"},
	{"--alert-webhook=https://localhost/hook", "--alert-format=dingtalk"},
	{"--restore=file:///srv/archive"},
	{"--recover=/srv/old"},
	{"--monitoring=false", "--log-dir="},
}

// serverSettings are those that the server applies itself, each with the flag that it has no effect without.
var serverSettings = map[string]string{
	"listen-address": "", "port": "", "cluster-port": "", "max-connections": "", "request-memory-mb": "", "drain-delay": "", "default-leader-zones": "--zone",
	"admin-token-file": "--auth", "token-expiry": "", "api-tls-key": "", "trusted-proxies": "", "audit-key-secret": "--audit-dir",
	"api-tls-min-version": "--api-tls-cert", "api-tls-aead-only": "--api-tls-cert",
	"seeds": "", "restore": "", "restore-roles": "--restore", "restore-to": "--restore", "restore-lineage": "--restore",
	"restore-unencrypted": "--restore", "restore-drop-request-ids": "--restore", "accept-lost": "--recover", "backup-keep": "--backup-every", "backup-roles": "--backup-every",
	"log-dir": "", "log-format": "", "log-level": "", "log-files": "--log-dir", "log-max-mb": "--log-dir",
	"monitoring": "", "metrics-port": "--monitoring", "metrics-address": "--monitoring", "metrics-tls": "--monitoring", "retention": "",
	"alert-webhook": "", "alert-format": "--alert-webhook", "alert-cluster": "", "alert-secret-file": "--alert-webhook",
	"redis-sentinel-port": "--redis-port", "redis-sentinel-name": "--redis-sentinel-port", "redis-advertise": "--redis-sentinel-port",
}

// effects returns what a server passes to the library and to its other components.
func effects(c *config) []any {
	all := []any{optionValues(c.staticOptions()), c.identityOptions(), c.requestTimeout, c.auth}
	if c.redis.port != "" {
		all = append(all, c.redis.port, c.redisOptions())
	}
	if c.archive.url != "" {
		source, s3 := c.standbySource()
		all = append(all, c.archive.url, c.archive.s3, source, s3)
	}
	return all
}

// commandLines returns the arguments with which the packages start the server, without a configuration file.
func commandLines(t *testing.T) map[string][]string {
	t.Helper()
	unit := regexp.MustCompile(`\nExecStart=\S+ --config \S+ (.*)`).FindStringSubmatch(deployed(t, "cache.service"))
	image := regexp.MustCompile(`"Entrypoint": +\[\]string\{"/cache_server", "(.*)"\}`).FindStringSubmatch(deployed(t, "../../internal/tools/dist/image.go"))
	if unit == nil || image == nil {
		t.Fatalf("cannot find the command lines of the unit and the image: %q, %q", unit, image)
	}
	return map[string][]string{"no package": nil, "the unit": strings.Fields(unit[1]), "the image": strings.Split(image[1], `", "`)}
}

// A sample is a value of a setting.
type sample struct {
	flag string
	text string // as a flag or variable
	file string // a configuration file with the same value; "" if the setting has no key
}

// around returns args without the flag of the sample.
func (s sample) around(args []string) []string {
	return slices.DeleteFunc(slices.Clone(args), func(arg string) bool { return strings.HasPrefix(arg, "--"+s.flag+"=") })
}

// after returns args with the sample as the last flag.
func (s sample) after(args []string) []string { return append(s.around(args), "--"+s.flag+"="+s.text) }

// sampleOf returns a value other than the default that the server accepts in some surroundings.
func sampleOf(t *testing.T, f *flag.Flag, dir string) sample {
	t.Helper()
	var key string
	for section, all := range configfile.Settings() {
		for name, s := range all {
			if s.Flag == f.Name {
				key = section + ":\n  " + name + ": "
			}
		}
	}
	for _, value := range sampleValues {
		s := sample{flag: f.Name, text: value}
		if key != "" {
			s.file = filepath.Join(dir, f.Name+".yaml")
			if err := os.WriteFile(s.file, []byte(key+value), 0o600); err != nil {
				t.Fatal(err)
			}
			read, err := configfile.Read(s.file)
			if s.text = read[f.Name].Text; err != nil {
				continue
			}
		}
		if f.Value.Set(s.text) != nil || f.Value.String() == f.DefValue {
			continue
		}
		for _, others := range surroundings {
			if _, err := parseConfig(s.after(others), environment()); err == nil {
				return s
			}
		}
	}
	t.Fatalf("no sample fits --%s: add a value to sampleValues, or the flags that it requires to surroundings", f.Name)
	return sample{}
}

// eachSetting calls test with a sample of each setting.
func eachSetting(t *testing.T, test func(s sample)) {
	dir := t.TempDir()
	flags(new(config)).VisitAll(func(f *flag.Flag) {
		if !slices.Contains([]string{"check", "config", "default"}, f.Name) {
			test(sampleOf(t, f, dir))
		}
	})
}

// checked returns the value and the origin that --check prints for a setting.
func checked(from *sources, name string) (value, origin string) {
	_, rest, _ := strings.Cut("\n"+from.String(), "\n--"+name+" ")
	line, _, _ := strings.Cut(rest, "\n")
	split := strings.LastIndex(line, "  ")
	return strings.TrimSpace(line[:split]), line[split+2:]
}

func TestEverySettingIsInForceFromEverySource(t *testing.T) {
	testkit.CITier(t)
	lines := commandLines(t)
	eachSetting(t, func(s sample) {
		for name, line := range lines {
			accepted := slices.ContainsFunc(surroundings, func(others []string) bool {
				if name == "the image" && s.flag != "auth" { // which listens on all addresses
					others = append([]string{"--auth=false"}, others...)
				}
				return s.checkSources(t, name, slices.Concat(line, s.around(others)))
			})
			if loopbackOnly := s.flag == "insecure"; !accepted && !loopbackOnly {
				t.Errorf("%s refuses --%s=%s", name, s.flag, s.text)
			}
		}
	})
}

// checkSources expects a variable and a file to have the result of the flag. It reports whether the flag is accepted.
func (s sample) checkSources(t *testing.T, packaging string, args []string) bool {
	t.Helper()
	var want config
	flagged, refusal := want.parse(append(slices.Clone(args), "--"+s.flag+"="+s.text), environment())
	wantValue, origin := checked(&flagged, s.flag)
	if !strings.HasPrefix(origin, "flag") {
		t.Errorf("with %s, --check shows the origin of --%s as %q", packaging, s.flag, origin)
	}
	compare := func(source string, args []string, lookupEnv func(string) (string, bool)) {
		var got config
		from, err := got.parse(args, lookupEnv)
		value, origin := checked(&from, s.flag)
		got.file, got.formerDataDir = "", ""
		switch {
		case refusal != nil:
		case err != nil:
			t.Errorf("with %s, %s is refused although the flag is not: %v", packaging, source, err)
		case got != want:
			t.Errorf("with %s, %s is ignored:\n got  %+v\n want %+v", packaging, source, got, want)
		case value != wantValue || !strings.HasPrefix(origin, source):
			t.Errorf("with %s, --check shows %s as %q from %q", packaging, source, value, origin)
		}
	}
	compare(envName(s.flag), args, environment(envName(s.flag), s.text))
	if impliesExpect := s.flag == "seeds" && !slices.Contains(args, "--expect=3"); s.file != "" && !impliesExpect {
		compare(s.file, append(slices.Clone(args), "--config="+s.file), environment())
	}
	return refusal == nil
}

func TestNoSettingIsIgnoredInSilence(t *testing.T) {
	testkit.CITier(t)
	eachSetting(t, func(s sample) {
		needs, byServer := serverSettings[s.flag]
		for _, others := range surroundings {
			var with config
			from, err := with.parse(s.after(others), environment())
			if err != nil || with.recover != "" && s.flag != "accept-lost" { // a recovery does not serve
				continue
			}
			without, _ := parseConfig(s.around(others), environment())
			_, origin := checked(&from, s.flag)
			reported := strings.Contains(origin, "no effect")
			inForce := !reflect.DeepEqual(effects(&with), effects(&without))
			if byServer {
				inForce = needs == "" || !slices.Contains([]string{"", "false", "0s"}, from.flags.Lookup(needs[2:]).Value.String())
			}
			if inForce == reported {
				t.Errorf("--%s after %q: in force: %t, but --check says %q. If the setting needs another, add it to config.prerequisites. "+
					"If the server applies it itself, add it to serverSettings", s.flag, others, inForce, origin)
			}
		}
	})
}

func TestCheckShowsEffectiveValues(t *testing.T) {
	var cfg config
	file := configIn(t, "server: {listen_port: 8088, max_connections: 5}\ncluster: {seed_nodes: [\"127.0.0.1:8089\"]}\nredis: {port: 6379}\n")
	from, err := cfg.parse([]string{"--check", "--config", file, "--max-connections=9", "--replication-factor=0", "--default=data-dir=/srv/cache"}, environment())
	if err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{
		"shards": "30, or 1 until a standalone server becomes a cluster, default", "replication-factor": "3, flag", "cluster-port": "9088, default", "max-batch-ops": "100000, default",
		"advertise": "127.0.0.1, default", "redis-advertise": "127.0.0.1, default", "alert-after": "5m, default", "data-dir": "/srv/cache, package default",
		"admin-token-file": filepath.Join("/srv/cache", "admin.token") + ", default", "expect": "2, implied by other settings",
		"max-connections": fmt.Sprintf("9, flag (overrides %s:1: server.max_connections)", file),
	} {
		if value, origin := checked(&from, name); value+", "+origin != want {
			t.Errorf("--%s is shown as %s, %s; want %s", name, value, origin, want)
		}
	}
	for _, group := range flagGroups() {
		for _, f := range group.help() {
			if value, _ := checked(&from, f.name); value != "" && strings.HasPrefix(value, "--") || f.standard != "" && (value == "0" || value == "0s") {
				t.Errorf("--%s is shown as %q, but its default is %s; add it to config.derivedDefaults", f.name, value, f.standard)
			}
		}
	}
}
