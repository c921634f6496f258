package cachectl

import (
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// normalize rewrites a command line as "COMMAND --flag=value... -- ARG...", the form that cobra cannot misread.
//
// cachectl accepts more than cobra does. Any flag may have one dash or two (-json, --n), and an argument that starts with a dash
// and a digit is a negative number.
func (c *call) normalize(root *cobra.Command, args []string) ([]string, error) {
	p := &parser{call: c, cmd: root, rest: args}
	for len(p.rest) > 0 && !p.done {
		if err := p.next(); err != nil {
			return nil, err
		}
	}
	if p.help {
		p.flags = append(p.flags, "--help")
	}
	var name []string
	if p.cmd != root {
		name = []string{p.cmd.Name()}
	}
	return slices.Concat(name, p.flags, []string{"--"}, p.words), nil
}

// parser is the state of normalize.
type parser struct {
	call         *call
	cmd          *cobra.Command // the root, until the subcommand is found
	rest         []string
	flags, words []string
	help         bool // show the help of cmd
	done         bool // ignore the remaining arguments
}

func (p *parser) take() string {
	arg := p.rest[0]
	p.rest = p.rest[1:]
	return arg
}

// next consumes one argument, or one flag with its value.
func (p *parser) next() error {
	arg := p.take()
	isFlag := len(arg) > 1 && arg[0] == '-' && (arg[1] < '0' || arg[1] > '9')
	switch {
	case arg == "--" && !p.cmd.HasParent(): // it ends the global flags only
		if len(p.rest) > 0 && p.rest[0] != "help" {
			return p.subcommand(p.take())
		}
	case arg == "--" && len(p.rest) == 0:
		return usagef("nothing follows --, which ends the flags; to pass it as an argument, write -- --")
	case arg == "--":
		p.words, p.rest = append(p.words, p.rest...), nil
	case isFlag:
		return p.flag(arg)
	case p.cmd.HasParent():
		p.words = append(p.words, arg)
	case arg == "help" && !p.help:
		p.help = true
	default:
		return p.subcommand(arg)
	}
	return nil
}

func (p *parser) subcommand(name string) error {
	if p.done = slices.Contains(p.flags, "--version=true"); p.done {
		return nil
	}
	for _, cmd := range p.cmd.Commands() {
		if cmd.Name() == name {
			// Before the command, an empty --ca falls back to CACHECTL_CA.
			p.flags = slices.DeleteFunc(p.flags, func(flag string) bool { return flag == "--ca=" || flag == "--version=false" })
			p.cmd, p.done = cmd, p.help
			return nil
		}
	}
	return usagef("unknown command %q%s; run \"cachectl help\" for a list", name, suggest(p.cmd, name, ""))
}

func (p *parser) flag(arg string) error {
	name, value, hasValue := strings.Cut(strings.TrimPrefix(arg[1:], "-"), "=")
	f := p.lookup(name)
	switch {
	case f == nil:
		return p.unknownFlag(arg, name)
	case f.Name == "help" && len(p.words) > 0: // it may be meant as a value, and exit code 0 would claim that it was stored
		return usagef("%s after an argument is ambiguous; run \"cachectl help %s\" for help, or put -- before a value that starts with a dash", arg, p.cmd.Name())
	case f.Name == "help":
		p.help, p.done = true, true
		return nil
	case hasValue:
	case f.NoOptDefVal != "":
		value = f.NoOptDefVal
	case len(p.rest) == 0:
		return usagef("%s needs a value", arg)
	default:
		// In "--prefix $UNSET --add", the next flag must not become the value.
		value = p.take()
		if next, _, _ := strings.Cut(value, "="); strings.HasPrefix(next, "--") && p.lookup(next[2:]) != nil {
			return usagef("--%s has no value: it is followed by the flag %s", name, next)
		}
	}
	if f.Name == "json" { // so that errors in the rest of the command line are JSON too
		p.call.json, _ = strconv.ParseBool(value) // cobra reports an invalid value
	}
	p.flags = append(p.flags, "--"+f.Name+"="+value)
	return nil
}

func (p *parser) flagSets() []*pflag.FlagSet {
	return []*pflag.FlagSet{p.cmd.Flags(), p.cmd.Root().PersistentFlags()}
}

// lookup finds a flag by its long or short name.
func (p *parser) lookup(name string) *pflag.Flag {
	for _, fs := range p.flagSets() {
		f := fs.Lookup(name)
		if f == nil && len(name) == 1 {
			f = fs.ShorthandLookup(name)
		}
		if f != nil {
			return f
		}
	}
	return nil
}

func (p *parser) unknownFlag(arg, name string) error {
	known := &cobra.Command{} // cobra suggests only commands, so the flags pose as commands
	for _, fs := range p.flagSets() {
		fs.VisitAll(func(f *pflag.Flag) {
			known.AddCommand(&cobra.Command{Use: f.Name, Run: func(*cobra.Command, []string) {}})
		})
	}
	advice := "put -- before a value that starts with a dash"
	if !p.cmd.HasParent() {
		advice = "only global flags can precede the command"
	}
	arg, _, _ = strings.Cut(arg, "=") // the value may be a secret
	return usagef("unknown flag %s%s; %s", arg, suggest(known, name, "--"), advice)
}
