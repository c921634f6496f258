package cachectl

import (
	"github.com/spf13/pflag"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/keycommand"
)

// keyFlags are the flags that give a local command its master keys.
type keyFlags struct {
	files   string
	command keycommand.Command
}

// define defines --key-file, with the given usage text, and --key-command.
func (k *keyFlags) define(fs *pflag.FlagSet, usage string) {
	pathFlag(fs, &k.files, "key-file", "", usage)
	fs.Var(typedValue{flagvalue.Of(&k.command, keycommand.Parse), "command"}, "key-command",
		"`command` that prints the master keys, newest first; they precede those of --key-file")
}

// provider returns the keys, or nil if there are none.
func (k *keyFlags) provider() cache.KeyProvider {
	return keycommand.Provider(k.command, flagvalue.List(k.files))
}

// current names the first key.
func (k *keyFlags) current() string {
	if k.command != "" {
		return "the first key of --key-command"
	}
	return flagvalue.List(k.files)[0]
}

// directory returns the options of a data directory on this machine, with these keys.
func (k *keyFlags) directory(dir string) cache.Options {
	opts := cache.Options{Dir: dir}
	opts.Security.Encryption.Keys = k.provider()
	return opts
}
