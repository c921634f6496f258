package cachectl

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// command describes one subcommand.
type command struct {
	name, args       string
	short, details   string
	example          string                  // command lines, without the leading "cachectl"
	suggestFor       []string                // names that other tools use for the command; typing one suggests this command
	minArgs, maxArgs int                     // bounds on the number of arguments; a maxArgs of -1 means no limit
	fileArgs         bool                    // the shell completes the arguments as file names
	longRunning      bool                    // the command has no time limit unless --timeout is given
	usesCacheKeys    bool                    // the command reads or writes cache keys, and therefore accepts --drill
	flags            func(fs *pflag.FlagSet) // defines the command's own flags, bound to variables that run reads; may be nil
	run              func(ctx context.Context, c *call, args []string) error
}

// group is a titled section of the command list in the help.
type group struct {
	title    string
	commands []command
}

// call is one invocation of cachectl.
type call struct {
	env     func(string) (string, bool)
	in      io.Reader
	out     *output // results only
	errors  *output // errors and progress
	command *command
	applied bool         // a write to the cache succeeded, even if its result could not be printed
	changed *atomic.Bool // a server accepted a request other than a read; shared by copies of the call
	connection

	// Global flags.
	server     string
	tokenFile  string
	ca         string
	clientCert string
	clientKey  string
	json       bool
	timeout    time.Duration

	drill bool            // --drill: the command is meant for a site in a disaster recovery drill, and other sites refuse it
	given map[string]bool // the flags on the command line, even those set to their default
}

const (
	defaultServer  = "localhost:8080"
	defaultTimeout = 30 * time.Second
)

const rootHelp = `cachectl administers DistributedCache servers through their HTTP API.

Exit codes:
  0  success
  1  negative result: a problem was found, a node cannot be stopped, or a key does not exist
  2  invalid command line
  3  no server responded, the request failed, or the output could not be written`

// execute runs the command that args specify.
func (c *call) execute(ctx context.Context, args []string) error {
	root := c.newRoot()
	if len(args) == 0 || args[0] != cobra.ShellCompRequestCmd && args[0] != cobra.ShellCompNoDescRequestCmd {
		var err error
		if args, err = c.normalize(root, args); err != nil {
			return err
		}
	}
	root.SetArgs(args)
	return root.ExecuteContext(ctx)
}

// newRoot builds the command tree.
func (c *call) newRoot() *cobra.Command {
	root := &cobra.Command{
		Use: "cachectl", Long: rootHelp,
		SilenceErrors: true, SilenceUsage: true,
		CompletionOptions: cobra.CompletionOptions{DisableDefaultCmd: true},
	}
	showVersion := root.Flags().Bool("version", false, "print the version of cachectl")
	root.RunE = func(cmd *cobra.Command, _ []string) error {
		if *showVersion {
			return c.printOwnVersion()
		}
		return cmd.Help()
	}
	root.SetOut(helpOutput{c.out})
	root.SetErr(c.errors)
	hideSwitchValues(root)
	root.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { return usagef("%v", err) })
	c.globalFlags(root.PersistentFlags())
	for _, g := range groups() {
		root.AddGroup(&cobra.Group{ID: g.title, Title: g.title + ":"})
		for i := range g.commands {
			cmd := c.newCommand(&g.commands[i])
			cmd.GroupID = g.title
			root.AddCommand(cmd)
		}
		root.SetHelpCommandGroupID(g.title) // the last group
	}
	return root
}

// hideSwitchValues removes the "[=true|false]" that pflag adds to each boolean flag in the help. Spaces keep the columns aligned.
func hideSwitchValues(root *cobra.Command) {
	const values = "[=true|false]"
	printUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		out := cmd.OutOrStderr()
		defer cmd.SetOut(out)
		var usage strings.Builder
		cmd.SetOut(&usage)
		if err := printUsage(cmd); err != nil {
			return err
		}
		_, err := io.WriteString(out, strings.ReplaceAll(usage.String(), values, strings.Repeat(" ", len(values))))
		return err
	})
}

// helpOutput hides write errors from cobra, which would print them itself. run reports them once, at the end.
type helpOutput struct{ to *output }

func (h helpOutput) Write(p []byte) (int, error) {
	_, _ = h.to.Write(p)
	return len(p), nil
}

func (c *call) globalFlags(fs *pflag.FlagSet) {
	env := func(name string) string {
		value, _ := c.env(name)
		return value
	}
	fs.StringVar(&c.server, "server", cmp.Or(env("CACHECTL_SERVER"), defaultServer), "comma-separated server `addresses` [$CACHECTL_SERVER]")
	pathFlag(fs, &c.tokenFile, "token-file", env("CACHECTL_TOKEN_FILE"), "`file` with the access token; data/admin.token is used if present [$CACHECTL_TOKEN_FILE]")
	pathFlag(fs, &c.ca, "ca", env("CACHECTL_CA"), "CA certificate `file`; for https://, certs/ca.pem is used if present [$CACHECTL_CA]")
	pathFlag(fs, &c.clientCert, "client-cert", env("CACHECTL_CLIENT_CERT"), "PEM `file` with a client certificate, instead of a token [$CACHECTL_CLIENT_CERT]")
	pathFlag(fs, &c.clientKey, "client-key", env("CACHECTL_CLIENT_KEY"), "PEM `file` with its private key, unless --client-cert contains it [$CACHECTL_CLIENT_KEY]")
	fs.BoolVar(&c.json, "json", false, "print results and errors as JSON")
	durationFlag(fs, &c.timeout, "timeout", defaultTimeout, "time limit per request; long-running commands have none unless it is set")
	fs.BoolP("help", "h", false, "show help")
}

func (c *call) newCommand(spec *command) *cobra.Command {
	cmd := &cobra.Command{
		Use:        strings.TrimSpace(spec.name + " " + spec.args),
		Short:      spec.short,
		Long:       strings.TrimSpace(spec.short + ".\n\n" + spec.details),
		Example:    "  cachectl " + strings.ReplaceAll(spec.example, "\n", "\n  cachectl "),
		SuggestFor: spec.suggestFor,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) < spec.minArgs || spec.maxArgs >= 0 && len(args) > spec.maxArgs {
				return usagef("wrong number of arguments; usage: cachectl %s", cmd.Use)
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			c.command = spec
			if err := c.checkFlags(cmd.Flags()); err != nil {
				return err
			}
			args, err := parseKeyArguments(spec.args, args)
			if err != nil {
				return err
			}
			return spec.run(cmd.Context(), c, args)
		},
	}
	switch {
	case spec.name == "completion":
		cmd.ValidArgs = strings.Split(spec.args, "|")
	case !spec.fileArgs:
		cmd.ValidArgsFunction = cobra.NoFileCompletions
	}
	if spec.flags != nil {
		spec.flags(cmd.Flags())
	}
	if spec.usesCacheKeys {
		cmd.Flags().BoolVar(&c.drill, "drill", false, "use a site that is in a drill; any other site refuses the command")
	}
	return cmd
}

// checkFlags rejects empty values that would silently select another cluster, identity or mode.
func (c *call) checkFlags(fs *pflag.FlagSet) error {
	c.given = map[string]bool{}
	fs.Visit(func(f *pflag.Flag) { c.given[f.Name] = true })
	for _, name := range []string{"server", "token-file", "key-file", "key-command", "client-cert"} {
		if c.given[name] && fs.Lookup(name).Value.String() == "" {
			return usagef("--%s is empty (unset shell variable?)", name)
		}
	}
	for _, v := range [][2]string{{"CACHECTL_SERVER", "server"}, {"CACHECTL_TOKEN_FILE", "token-file"}, {"CACHECTL_CLIENT_CERT", "client-cert"}} {
		if value, set := c.env(v[0]); set && value == "" && !c.given[v[1]] {
			return usagef("%s is empty; unset it to use the default", v[0])
		}
	}
	c.timeout = cmp.Or(c.timeout, defaultTimeout)
	return nil
}

// suggest returns a hint with the subcommands of parent that are closest to name, or "" if none is close.
func suggest(parent *cobra.Command, name, prefix string) string {
	for distance := 1; distance <= 2 && distance < len(name); distance++ {
		parent.SuggestionsMinimumDistance = distance
		if names := parent.SuggestionsFor(name); len(names) > 0 {
			return fmt.Sprintf(" (did you mean %s%s?)", prefix, strings.Join(names, ", "+prefix))
		}
	}
	return ""
}
