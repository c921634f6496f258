package main

import (
	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/examples/flagvalue"
	"github.com/distributedcache/cache/examples/internal/keycommand"
)

// masterKeyFlags defines --key-file, with the given usage text, and --key-command.
func masterKeyFlags(fs *pflag.FlagSet, f *flags, usage string) {
	pathFlag(fs, &f.file, "key-file", "", usage)
	fs.Var(typedValue{flagvalue.Of(&f.keyCommand, keycommand.Parse), "command"}, "key-command",
		"`command` that prints the master keys, newest first; they precede those of --key-file")
}

// masterKeys returns the keys of these flags, or nil if there are none.
func (f *flags) masterKeys() cache.KeyProvider {
	return keycommand.Provider(f.keyCommand, flagvalue.List(f.file))
}

// currentKey names the first of masterKeys.
func (f *flags) currentKey() string {
	if f.keyCommand != "" {
		return "the first key of --key-command"
	}
	return flagvalue.List(f.file)[0]
}
