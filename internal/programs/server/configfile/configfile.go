// Package configfile parses a server's YAML configuration file, whose keys correspond to flags. Each error reports its line and
// what was expected there.
package configfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// Setting is a key of the configuration file.
type Setting struct {
	Flag string                                         // that it sets; "" if there is only one value
	read func(n *yaml.Node, dir string) (string, error) // dir has the file
}

// Settings are all keys of the configuration file, by section and name.
func Settings() map[string]map[string]Setting {
	return map[string]map[string]Setting{
		"server": {
			"listen_address":     {"listen-address", text},
			"listen_port":        {"port", number},
			"data_directory":     {"data-dir", path},
			"max_connections":    {"max-connections", number},
			"request_memory_mb":  {"request-memory-mb", number},
			"request_timeout_ms": {"request-timeout", milliseconds},
			"drain_delay_ms":     {"drain-delay", milliseconds},
			"tls_cert":           {"api-tls-cert", path},
			"tls_key":            {"api-tls-key", path},
			"tls_min_version":    {"api-tls-min-version", text},
			"tls_aead_only":      {"api-tls-aead-only", boolean},
		},
		"cluster":  cluster(),
		"security": security(),
		"monitoring": {
			"enable_monitoring": {"monitoring", boolean},
			"metrics_port":      {"metrics-port", number},
			"metrics_tls":       {"metrics-tls", boolean},
			"metrics_address":   {"metrics-address", text},
			"slow_op_ms":        {"slow-op", milliseconds},
			"retention_hours":   {"retention", hours},
		},
		"storage": {
			"engine_type":        {"", engine},
			"memtable_size_mb":   {"memtable-mb", mebibytes},
			"block_cache_mb":     {"block-cache-mb", mebibytes},
			"read_cache_mb":      {"read-cache-mb", mebibytes},
			"max_batch_ops":      {"max-batch-ops", number},
			"max_value_mb":       {"max-value-mb", mebibytes},
			"history_hours":      {"history-retention", hours},
			"evict":              {"evict", texts},
			"history_mb":         {"history-mb", mebibytes},
			"enable_compression": {"compression", compression},
			"max_in_flight":      {"max-in-flight", number},
			"disk_reserve_mb":    {"disk-reserve-mb", mebibytes},
			"hold_format":        {"hold-format", boolean},
		},
		"requests": {
			"retention_hours": {"request-id-retention", hours},
			"max_per_shard":   {"request-ids-per-shard", number},
		},
		"backup":  backup(),
		"archive": archive(),
		"standby": standby(),
		"s3":      s3(),
		"logging": logging(),
		"alerts":  alerts(),
		"redis":   redis(),
	}
}

func cluster() map[string]Setting {
	return map[string]Setting{
		"node_id":              {"node-id", text},
		"advertise":            {"advertise", text},
		"seed_nodes":           {"seeds", texts},
		"expect":               {"expect", number},
		"port":                 {"cluster-port", number},
		"zone":                 {"zone", text},
		"default_leader_zones": {"default-leader-zones", texts},
		"replication_factor":   {"replication-factor", number},
		"no_replicas":          {"no-replicas", boolean},
		"read_leases":          {"read-leases", boolean},
		"name":                 {"cluster-name", text},
		"require_node_id":      {"require-node-id", boolean},
		"max_clock_offset_ms":  {"max-clock-offset", milliseconds},
		"snapshot_mb_per_sec":  {"snapshot-mb-per-sec", mebibytes},
		"shard_count":          {"shards", number},
		"insecure":             {"insecure", boolean},
		"tls_cert":             {"tls-cert", path},
		"tls_key":              {"tls-key", path},
		"tls_ca":               {"tls-ca", path},
		"tls_server_name":      {"tls-server-name", text},
	}
}

func security() map[string]Setting {
	return map[string]Setting{
		"enable_authentication": {"auth", boolean},
		"token_expiry_hours":    {"token-expiry", hours},
		"admin_token_file":      {"admin-token-file", path},
		"audit_directory":       {"audit-dir", path},
		"audit_strict":          {"audit-strict", boolean},
		"audit_reads":           {"audit-reads", boolean},
		"audit_retain_hours":    {"audit-retain", hours},
		"audit_key_secret":      {"audit-key-secret", path},
		"trusted_proxies":       {"trusted-proxies", texts},
		"identities":            {"identities", path},
		"key_command":           {"key-command", text},
		"key_file":              {"key-file", paths},
	}
}

func backup() map[string]Setting {
	return map[string]Setting{
		"root":        {"backup-root", path},
		"every_hours": {"backup-every", hours},
		"keep":        {"backup-keep", number},
		"roles":       {"backup-roles", boolean},
	}
}

func archive() map[string]Setting {
	return map[string]Setting{
		"url":              {"archive", text},
		"interval_ms":      {"archive-interval", milliseconds},
		"base_every_hours": {"archive-base-every", hours},
		"retention_hours":  {"archive-retention", hours},
		"max_lag_seconds":  {"archive-max-lag", seconds},
		"start_beside":     {"archive-start-beside", texts},
	}
}

func standby() map[string]Setting {
	return map[string]Setting{
		"bootstrap":     {"standby", boolean},
		"source":        {"standby-source", text},
		"s3_endpoint":   {"standby-s3-endpoint", text},
		"s3_region":     {"standby-s3-region", text},
		"lineage":       {"standby-lineage", text},
		"reads":         {"standby-reads", boolean},
		"delay_seconds": {"standby-delay", seconds},
	}
}

func s3() map[string]Setting {
	return map[string]Setting{
		"endpoint":    {"s3-endpoint", text},
		"region":      {"s3-region", text},
		"path_style":  {"s3-path-style", boolean},
		"ca":          {"s3-ca", path},
		"sse":         {"s3-sse", text},
		"sse_kms_key": {"s3-sse-kms-key", text},
	}
}

func logging() map[string]Setting {
	return map[string]Setting{
		"directory":   {"log-dir", path},
		"format":      {"log-format", text},
		"level":       {"log-level", text},
		"max_size_mb": {"log-max-mb", mebibytes},
		"max_files":   {"log-files", number},
	}
}

func redis() map[string]Setting {
	return map[string]Setting{
		"port":            {"redis-port", number},
		"sentinel_port":   {"redis-sentinel-port", number},
		"sentinel_name":   {"redis-sentinel-name", text},
		"advertise":       {"redis-advertise", text},
		"allow_flush":     {"redis-allow-flush", boolean},
		"scripts":         {"redis-scripts", boolean},
		"max_connections": {"redis-max-connections", number},
	}
}

func alerts() map[string]Setting {
	return map[string]Setting{
		"webhook":         {"alert-webhook", text},
		"format":          {"alert-format", text},
		"cluster":         {"alert-cluster", text},
		"secret_file":     {"alert-secret-file", path},
		"after_seconds":   {"alert-after", seconds},
		"error_share":     {"alert-errors", decimal},
		"slow_reads_ms":   {"alert-slow-reads", milliseconds},
		"slow_writes_ms":  {"alert-slow-writes", milliseconds},
		"slow_syncs_ms":   {"alert-slow-syncs", milliseconds},
		"replica_lag":     {"alert-replica-lag", number},
		"hot_key_share":   {"alert-hot-key", decimal},
		"unusual_latency": {"alert-unusual-latency", decimal},
		"unusual_rate":    {"alert-unusual-rate", decimal},

		"certificate_expiry_hours": {"alert-certificate-expiry", hours},
	}
}

// maxBytes is far more than a configuration has.
const maxBytes = 1 << 20

// Value is what a file says for a flag, and where: "server.yaml:12: server.max_connections".
type Value struct{ Text, At string }

// Read returns what a configuration file says, by the names of the flags that it
// stands for. The error has a line for each fault, with the file, the line and what was
// expected.
func Read(name string) (map[string]Value, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxBytes {
		return nil, fmt.Errorf("%s: larger than %d bytes; is this the right file?", name, maxBytes)
	}
	dir, err := filepath.Abs(filepath.Dir(name))
	if err != nil {
		return nil, err
	}
	c := configFile{name: name, dir: dir, values: map[string]Value{}}
	c.read(data)
	return c.values, errors.Join(c.faults...)
}

type configFile struct {
	name, dir string
	values    map[string]Value // of flags
	faults    []error
}

func (c *configFile) fault(n *yaml.Node, format string, args ...any) {
	c.faults = append(c.faults, fmt.Errorf("%s:%d: %s", c.name, n.Line, fmt.Sprintf(format, args...)))
}

func (c *configFile) read(data []byte) {
	var doc, more yaml.Node
	dec := yaml.NewDecoder(bytes.NewReader(data))
	err := dec.Decode(&doc)
	if errors.Is(err, io.EOF) {
		return // nothing but comments
	}
	if err == nil {
		if next := dec.Decode(&more); next == nil {
			c.fault(&more, "unexpected second YAML document")
		} else if !errors.Is(next, io.EOF) {
			err = next
		}
	}
	if err != nil {
		c.faults = append(c.faults, c.explain(data, err))
		return
	}
	all := Settings()
	c.fields(doc.Content[0], "", slices.Sorted(maps.Keys(all)), func(section string, n *yaml.Node) {
		c.fields(n, section+".", slices.Sorted(maps.Keys(all[section])), func(name string, n *yaml.Node) {
			s := all[section][name]
			value, err := s.read(n, c.dir)
			switch {
			case err != nil:
				c.fault(n, "%s.%s: %v", section, name, err)
			case s.Flag != "":
				c.values[s.Flag] = Value{value, fmt.Sprintf("%s:%d: %s.%s", c.name, n.Line, section, name)}
			}
		})
	})
}

// explain returns what is wrong with a file that is no YAML. The parser names neither tabs nor missing spaces, and
// often the line after them.
func (c *configFile) explain(data []byte, err error) error {
	var names []string
	for section, settings := range Settings() {
		names = slices.AppendSeq(append(names, section), maps.Keys(settings))
	}
	for i, line := range strings.Split(string(data), "\n") {
		text := strings.TrimLeft(line, " \t")
		if strings.TrimSpace(text) == "" {
			continue
		}
		if strings.Contains(line[:len(line)-len(text)], "\t") {
			return fmt.Errorf("%s:%d: the line is indented with a tab; YAML allows only spaces", c.name, i+1)
		}
		if strings.HasPrefix(text, "```") {
			return fmt.Errorf("%s:%d: the line is a Markdown fence; remove it", c.name, i+1)
		}
		if err := joined(strings.TrimSuffix(text, "\r"), names); err != nil {
			return fmt.Errorf("%s:%d: %w", c.name, i+1, err)
		}
	}
	return fmt.Errorf("%s: %s", c.name, strings.TrimPrefix(err.Error(), "yaml: "))
}

// joined refuses a text that is one of the names and its value without the space between them, which YAML takes for one
// word.
func joined(text string, names []string) error {
	name, value, found := strings.Cut(text, ":")
	if slices.Contains(names, name) && strings.HasPrefix(value, "\u00a0") {
		return fmt.Errorf("a no-break space follows %q; replace it with a normal one", name+":")
	}
	if found && slices.Contains(names, name) && value != "" && value[0] != ' ' && value[0] != '\t' {
		return fmt.Errorf("missing space after %q", name+":")
	}
	return nil
}

// fields calls each with the fields of an object whose names are known, and notes the others.
func (c *configFile) fields(n *yaml.Node, prefix string, names []string, each func(name string, n *yaml.Node)) {
	if err := joined(n.Value, names); err != nil {
		c.fault(n, "%v", err)
		return
	}
	if n.Tag == "!!null" {
		return // a section whose lines are all comments
	}
	if n.Kind != yaml.MappingNode {
		c.fault(n, "expected a mapping with the keys %s%s", prefix, strings.Join(names, ", "+prefix))
		return
	}
	lines := map[string]int{}
	for i := 0; i+1 < len(n.Content); i += 2 {
		key, value := n.Content[i], n.Content[i+1]
		if err := joined(key.Value, names); err != nil {
			c.fault(key, "%v", err)
			continue
		}
		switch line, again := lines[key.Value]; {
		case again:
			c.fault(key, "duplicate key %s%s (first set in line %d)", prefix, key.Value, line)
		case !slices.Contains(names, key.Value):
			c.fault(key, "unknown key %s%s; %s", prefix, key.Value, suggest(key.Value, names))
		default:
			each(key.Value, value)
		}
		lines[key.Value] = key.Line
	}
}

// suggest names the known name that has one that is not in it, or begins most like it, or else all.
func suggest(name string, known []string) string {
	best, longest := "", max(1, len(name)/3)
	for _, k := range known {
		if len(name) > 2 && strings.Contains(k, strings.ToLower(name)) {
			best = k
			break
		}
		same := 0
		for same < min(len(k), len(name)) && k[same] == name[same] {
			same++
		}
		if same > longest {
			best, longest = k, same
		}
	}
	if best == "" {
		return "valid keys are " + strings.Join(known, ", ")
	}
	return fmt.Sprintf("did you mean %s?", best)
}

// scalar returns the text of a single value. Its tag must be one of tags, if there are any.
func scalar(n *yaml.Node, want string, tags ...string) (string, error) {
	switch {
	case n.Kind != yaml.ScalarNode:
		return "", fmt.Errorf("expected %s", want)
	case n.Tag == "!!null":
		return "", fmt.Errorf("expected %s; omit the line to use the default", want)
	case len(tags) == 0 || slices.Contains(tags, n.Tag):
		return n.Value, nil
	case n.Style&(yaml.DoubleQuotedStyle|yaml.SingleQuotedStyle) != 0:
		return "", fmt.Errorf("expected %s without quotes, got %q", want, n.Value)
	}
	return "", fmt.Errorf("expected %s, got %s", want, n.Value)
}

// The next functions read one kind of value each, as its flag takes it.

func text(n *yaml.Node, _ string) (string, error) { return scalar(n, "a string") }
func decimal(n *yaml.Node, _ string) (string, error) {
	return scalar(n, "a number", "!!int", "!!float")
}
func number(n *yaml.Node, _ string) (string, error)       { return whole(n, "", "") }
func mebibytes(n *yaml.Node, _ string) (string, error)    { return whole(n, " (MiB)", "") }
func milliseconds(n *yaml.Node, _ string) (string, error) { return whole(n, " (milliseconds)", "ms") }
func seconds(n *yaml.Node, _ string) (string, error)      { return whole(n, " (seconds)", "s") }
func hours(n *yaml.Node, _ string) (string, error)        { return whole(n, " (hours)", "h") }

// octal is a number that YAML takes for another one: 010 for 8.
var octal = regexp.MustCompile(`^[+-]?0[0-9]`)

// whole reads a whole number of something. The flag has it with a suffix.
func whole(n *yaml.Node, of, suffix string) (string, error) {
	want := "an integer" + of
	if octal.MatchString(n.Value) {
		return "", fmt.Errorf("expected %s without a leading 0, got %s", want, n.Value)
	}
	s, err := scalar(n, want, "!!int")
	var value int64
	if err == nil && n.Decode(&value) != nil {
		err = fmt.Errorf("expected %s, got %s", want, s)
	}
	return strconv.FormatInt(value, 10) + suffix, err
}

func boolean(n *yaml.Node, _ string) (string, error) {
	s, err := scalar(n, "true or false", "!!bool")
	return strings.ToLower(s), err
}

// path reads a path that is meant from where the file is.
func path(n *yaml.Node, dir string) (string, error) {
	p, err := scalar(n, "a path")
	if err != nil {
		return "", err
	}
	return resolve(dir, p)
}

// paths reads a list of paths, or one text that has them between commas.
func paths(n *yaml.Node, dir string) (string, error) {
	list, err := scalar(n, "a path, or a list of paths")
	if n.Kind == yaml.SequenceNode {
		list, err = texts(n, dir)
	}
	all := flagvalue.List(list)
	for i := 0; i < len(all) && err == nil; i++ {
		all[i], err = resolve(dir, all[i])
	}
	return strings.Join(all, ","), err
}

// resolve returns a path that is meant from dir; an empty one stays empty.
func resolve(dir, p string) (string, error) {
	err := flagvalue.CheckPath(dir, p)
	if err == nil && p != "" && !filepath.IsAbs(p) {
		p = filepath.Join(dir, p)
	}
	return p, err
}

// texts reads a list of texts, or one that stands for a list.
func texts(n *yaml.Node, _ string) (string, error) {
	const want = "a list such as [\"node1:8080\", \"node2:8080\"]"
	if n.Kind != yaml.SequenceNode {
		return scalar(n, want)
	}
	var all []string
	for _, item := range n.Content {
		s, err := scalar(item, want)
		if err != nil {
			return "", err
		}
		all = append(all, s)
	}
	return strings.Join(all, ","), nil
}

func engine(n *yaml.Node, _ string) (string, error) {
	s, err := scalar(n, "lsm_tree")
	if err == nil && s != "lsm_tree" {
		err = fmt.Errorf("the only engine is lsm_tree, got %q", s)
	}
	return s, err
}

func compression(n *yaml.Node, dir string) (string, error) {
	on, err := boolean(n, dir)
	if on == "true" {
		return "zstd", err
	}
	return "none", err
}
