package server

import (
	"errors"
	"flag"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/configfile"
)

// The origins of a setting, besides a variable and a line of the file.
const (
	fromFlag    = "flag"
	fromPackage = "package default"
)

// sources records where the settings come from. Its maps are keyed by the name of a flag.
type sources struct {
	config     *config
	flags      *flag.FlagSet
	from       map[string]string // the origin of each setting that was given
	overridden map[string]string // a variable or line whose different value is not in force
}

// parse reads the flags, the environment, the configuration file and the defaults of a package, in this order of precedence.
// It returns flag.ErrHelp if help was asked for, and otherwise an error that names the flag, variable or line at fault.
func (c *config) parse(args []string, lookupEnv func(string) (string, bool)) (sources, error) {
	src := sources{config: c, flags: flags(c), from: map[string]string{}, overridden: map[string]string{}}
	if err := src.flags.Parse(args); err != nil {
		if errors.Is(err, flag.ErrHelp) {
			return src, err
		}
		return src, flagError(err)
	}
	if err := flagvalue.Swallowed(src.flags, args); err != nil {
		return src, err
	}
	if src.flags.NArg() > 0 {
		return src, fmt.Errorf("unexpected argument %q; see --help", src.flags.Arg(0))
	}
	src.flags.Visit(func(f *flag.Flag) { src.from[f.Name] = fromFlag })
	err := errors.Join(src.readEnvironment(lookupEnv), src.readFile(), src.readDefaults())
	c.fillDefaults(src.from)
	return src, errors.Join(err, c.validate(src.where))
}

func (s *sources) readEnvironment(lookupEnv func(string) (string, bool)) (err error) {
	defaults := s.config.packageDefaults()
	s.flags.VisitAll(func(f *flag.Flag) {
		value, found := lookupEnv(envName(f.Name))
		unsetInTemplate := value == "" && defaults[f.Name] != ""
		if found && !unsetInTemplate {
			err = errors.Join(err, s.set(f.Name, value, envName(f.Name)))
		}
	})
	return err
}

// composeDataDir matches the data directory in the files that compose.yaml has cachectl init write to a read-only volume.
// The compose.yaml of 0.3.0 relies on the image to override the paths and the address in them.
var composeDataDir = regexp.MustCompile(`/config/cluster/node[123]/data$`)

func (s *sources) readFile() error {
	if s.config.file == "" {
		return nil
	}
	values, err := configfile.Read(s.config.file)
	s.config.emptyFile = len(values) == 0
	if composeDataDir.MatchString(filepath.ToSlash(values["data-dir"].Text)) {
		err = errors.Join(err, s.readDefaults())
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		v := values[name]
		err = errors.Join(err, s.checkKept(name, v.Text, v.At), s.set(name, v.Text, v.At))
	}
	return err
}

func (s *sources) readDefaults() (err error) {
	defaults := s.config.packageDefaults()
	for _, name := range slices.Sorted(maps.Keys(defaults)) {
		if s.from[name] == "" {
			err = errors.Join(err, s.set(name, defaults[name], fromPackage))
		}
	}
	if from := s.from["data-dir"]; from != fromFlag && from != fromPackage {
		s.config.formerDataDir = defaults["data-dir"]
	}
	return err
}

// addDefault reads one more --default, and returns all so far.
func (c *config) addDefault(pair string) (string, error) {
	name, value, found := strings.Cut(pair, "=")
	readFirst := name == "config" || name == "default"
	trial := flags(new(config))
	if !found || readFirst || trial.Lookup(name) == nil || strings.Contains(value, "\n") {
		return c.defaults, errors.New("expected the name of a flag and its value, such as data-dir=/data/cache")
	}
	return strings.TrimPrefix(c.defaults+"\n"+pair, "\n"), trial.Set(name, value)
}

// packageDefaults returns the values of --default by the names of their flags.
func (c *config) packageDefaults() map[string]string {
	all := map[string]string{}
	for pair := range strings.SplitSeq(c.defaults, "\n") {
		if name, value, found := strings.Cut(pair, "="); found {
			all[name] = value
		}
	}
	return all
}

// set takes a value from a source, unless one of higher precedence has set the flag.
func (s *sources) set(name, value, from string) error {
	if s.from[name] != "" {
		other := flags(new(config)).Lookup(name).Value
		if other.Set(value) != nil || other.String() != s.flags.Lookup(name).Value.String() {
			s.overridden[name] = from
		}
		return nil
	}
	s.from[name] = from
	if err := s.flags.Set(name, value); err != nil {
		if name == "alert-webhook" || name == "key-command" { // which may contain secrets
			value = "..."
		}
		return fmt.Errorf("%s: --%s=%q: %w", from, name, value, err)
	}
	return nil
}

// checkKept refuses an empty variable that would turn off a safeguard of the file: templates pass on a variable that is not set as an empty one.
func (s *sources) checkKept(name, value, at string) error {
	guards := slices.Contains([]string{
		"key-file", "audit-dir", "audit-key-secret", "api-tls-cert", "api-tls-key", "metrics-address", "seeds", "admin-token-file", "alert-webhook",
		"archive", "s3-endpoint", "standby-source", "standby-s3-endpoint", "key-command",
	}, name)
	if !guards || value == "" || s.from[name] != envName(name) || s.flags.Lookup(name).Value.String() != "" {
		return nil
	}
	return fmt.Errorf("%s is empty and would override %s; unset the variable, or pass --%s= to disable the setting", envName(name), at, name)
}

// flagName finds the flags that a message names.
var flagName = regexp.MustCompile(`--([a-z0-9-]+)`)

// where returns the line or the variable that has set the first such flag of a message, "" if the command line names them all.
func (s *sources) where(message string) string {
	for _, name := range flagName.FindAllStringSubmatch(message, -1) {
		if from := s.from[name[1]]; from != "" && from != fromFlag {
			return from + ": "
		}
	}
	return ""
}
