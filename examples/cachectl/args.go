package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
)

// command is one word of the command line.
type command struct {
	name, args, does string
	most             int // arguments; -1 is any number
	least            int
	long             bool // it may take any time, unless --timeout says something else
	flags            func(fs *flag.FlagSet, c *call)
	run              func(ctx context.Context, c *call, args []string) error
}

// call is a command as it was typed.
type call struct {
	env     func(string) (string, bool)
	in      io.Reader
	out     *output // results, and nothing else
	errors  *output // errors and progress
	command *command
	applied bool         // a write of keys has succeeded, whatever becomes of its output
	changed *atomic.Bool // a server has accepted a request that is no read; copies of the call share it
	connection

	// The flags of all commands.
	server    string
	tokenFile string
	ca        string
	whole     bool // all keys of a primary
	json      bool
	timeout   time.Duration
	given     map[string]bool // the flags that were typed, also with the value of the default

	// Those of some.
	settings cache.ClusterSettings // to change
	writing  []cache.WriteOption

	add, replace, prune, withRoles                                                             bool
	stale, force, dryRun, leadersOnly, verify, keysOnly, reverse, keys, withVersion, snapshot  bool
	by, into, file, prefix, dir, name, ttl, ifVersion, least, most, allow, deny, roles, cursor string
	n, shards, rounds                                                                          int
	since, pause                                                                               time.Duration
}

const (
	defaultServer  = "localhost:8080"
	defaultTimeout = 30 * time.Second
)

// globalFlags are those that every command takes, before or after its name.
func (c *call) globalFlags(fs *flag.FlagSet) {
	or := func(name, value string) string {
		set, _ := c.env(name)
		return cmp.Or(set, value)
	}
	fs.StringVar(&c.server, "server", cmp.Or(c.server, or("CACHECTL_SERVER", defaultServer)), "`addresses` of servers, separated by commas; or CACHECTL_SERVER")
	fs.Var(flagvalue.Path(&c.tokenFile, cmp.Or(c.tokenFile, or("CACHECTL_TOKEN_FILE", ""))), "token-file", "`file` with a token; default: data/admin.token if it is there; or CACHECTL_TOKEN_FILE")
	fs.Var(flagvalue.Path(&c.ca, cmp.Or(c.ca, or("CACHECTL_CA", ""))), "ca", "`file` with the CA of the servers' certificates; default: certs/ca.pem if it is there; or CACHECTL_CA")
	fs.BoolVar(&c.json, "json", c.json, "print JSON, errors too")
	fs.Var(flagvalue.Duration(&c.timeout, cmp.Or(c.timeout, defaultTimeout)), "timeout", "`duration` after which a call is given up; what reads or moves all data takes as long as it needs without it")
}

// parseCall finds the command and its arguments. Flags may stand anywhere; what follows -- is no flag.
func (c *call) parseCall(args []string) ([]string, error) {
	c.given = map[string]bool{}
	c.command = &command{} // which has the flags of all
	fs := c.flagSet()
	own := fs.Bool("version", false, "")
	if err := c.parse(fs, args); err != nil {
		return nil, err
	}
	if *own {
		c.command = &command{run: ownVersion}
		return nil, nil
	}
	if fs.NArg() == 0 || fs.Arg(0) == "help" && fs.NArg() == 1 {
		return nil, flag.ErrHelp
	}
	name, rest := fs.Arg(0), fs.Args()[1:]
	if name == "help" {
		name, rest = rest[0], []string{"--help"}
	}
	all := commands()
	i := slices.IndexFunc(all, func(cmd command) bool { return cmd.name == name })
	if i < 0 {
		return nil, usagef("there is no command %q%s; cachectl help lists all", name, nearest(name, all))
	}
	c.command = &all[i]
	words, err := c.parseFlags(rest)
	if err != nil {
		return nil, err
	}
	for _, v := range [][2]string{{"CACHECTL_SERVER", "server"}, {"CACHECTL_TOKEN_FILE", "token-file"}} {
		if value, set := c.env(v[0]); set && value == "" && !c.given[v[1]] {
			return nil, usagef("%s is empty, as a variable is that is not set; unset it if the default is meant", v[0])
		}
	}
	if c.writing, err = c.writeOptions(); err != nil {
		return nil, err
	}
	if len(words) < c.command.least || c.command.most >= 0 && len(words) > c.command.most {
		return nil, usagef("want: cachectl %s %s", c.command.name, c.command.args)
	}
	return words, nil
}

// parseFlags returns the arguments of a command without its flags.
func (c *call) parseFlags(args []string) (words []string, err error) {
	fs := c.flagSet()
	for len(args) > 0 {
		arg, taken := args[0], 1
		switch {
		case arg == "--" && len(args) == 1:
			return nil, usagef("nothing follows --, which ends the flags; if it is meant as an argument, write -- --")
		case arg == "--":
			return append(words, args[1:]...), nil
		case len(arg) < 2 || arg[0] != '-' || arg[1] >= '0' && arg[1] <= '9': // such as a balance; no flag begins with a digit
			words = append(words, arg)
		default:
			if len(args) > 1 && flagvalue.TakesValue(fs, arg) {
				taken++
			}
			err := c.parse(fs, args[:taken])
			if errors.Is(err, flag.ErrHelp) && len(words) > 0 { // it may be a value, and nothing was done
				return nil, usagef("%s after an argument: cachectl help %s lists the flags, and what follows -- is none", arg, c.command.name)
			}
			if err != nil {
				return nil, err
			}
		}
		args = args[taken:]
	}
	return words, nil
}

func (c *call) flagSet() *flag.FlagSet {
	fs := flag.NewFlagSet(c.command.name, flag.ContinueOnError)
	fs.SetOutput(io.Discard)
	c.globalFlags(fs)
	if c.command.flags != nil {
		c.command.flags(fs, c)
	}
	return fs
}

func (c *call) parse(fs *flag.FlagSet, args []string) error {
	switch err := fs.Parse(args); {
	case errors.Is(err, flag.ErrHelp):
		return err
	case err != nil:
		return usagef("%v; --help lists the flags, and what follows -- is none", err)
	case c.server == "": // as a variable is that is not set; the default may be another cluster
		return usagef("--server is empty; want host:port, such as node1:8080")
	}
	if err := flagvalue.Swallowed(fs, args); err != nil {
		return usagef("%v", err)
	}
	var err error
	fs.Visit(func(f *flag.Flag) {
		c.given[f.Name] = true
		if (f.Name == "token-file" || f.Name == "key-file") && f.Value.String() == "" { // without it the command does something else
			err = usagef("--%s is empty, as a variable is that is not set", f.Name)
		}
	})
	return err
}

// nearest suggests a command that begins alike.
func nearest(name string, all []command) string {
	for _, cmd := range all {
		if len(name) > 1 && (strings.HasPrefix(cmd.name, name[:2]) || strings.Contains(cmd.name, name)) {
			return fmt.Sprintf(" (did you mean %s?)", cmd.name)
		}
	}
	return ""
}

// printHelp prints the help of the command, or the list of all.
func (c *call) printHelp() {
	if c.command.name != "" {
		c.printf("cachectl %s\n%s\n\n", strings.TrimSpace(c.command.name+" "+c.command.args), c.command.does)
	} else {
		c.printf("cachectl administers a cache over the API of its servers.\n\n")
		for _, cmd := range commands() {
			c.printf("  %-34s %s\n", strings.TrimSpace(cmd.name+" "+cmd.args), cmd.does)
		}
		c.printf("\nFlags of all commands:\n")
	}
	fs := c.flagSet()
	fs.SetOutput(c.out)
	fs.PrintDefaults()
}
