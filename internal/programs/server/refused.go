package server

import (
	"errors"
	"net"
	"regexp"
	"slices"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/instruments"
)

// validateOptions calls fault for what the library would refuse at the start, as far as that needs neither the disk
// nor the network. The library is asked, so that its bounds are not repeated here. The settings must fit one another.
func (c *config) validateOptions(fault func(bad bool, format string, args ...any)) {
	opts := c.staticOptions()
	fault(slices.Contains(flagvalue.List(c.recover), ""), "--recover is %q, which contains an empty path", c.recover)
	if c.recover == "" && c.clustered() {
		at := int(c.port) + clusterPortOffset
		fault(c.cluster.port == "" && at > 65535, "the default --cluster-port would be %d, which is out of range; set it explicitly", at)
		fault(strings.ContainsAny(c.advertise, "@ "), "--advertise is %q; expected a host name or IP address", c.advertise) // Validate takes it, gossip does not
	}
	for _, err := range each(opts.Validate()) {
		fault(true, "%s", withFlags(strings.TrimPrefix(err.Error(), cache.ErrInvalid.Error()+": ")))
	}
}

// staticOptions returns the options of the cache, with stand-ins for what needs the disk or the network.
func (c *config) staticOptions() cache.Options {
	opts := cacheOptions(*c, new(instruments.Instruments), nil)
	if c.recover == "" { // a recovery has neither an audit nor a cluster
		opts.Security.Audit = c.audit.WithoutSecret()
		opts.Archive = c.archive.options(struct{ cache.ObjectStore }{}) // a stand-in, which Validate never calls
		opts.Standby = c.standby.options(struct{ cache.ObjectStore }{})
		if c.clustered() {
			// The port and the peers are found at the start; any stand in for them.
			c.setCluster(&opts, net.JoinHostPort(c.listenAddress, "10000"), []string{"peer:10000"})
		}
	}
	return opts
}

// each returns the errors that one joins.
func each(err error) []error {
	var joined interface{ Unwrap() []error }
	switch {
	case errors.As(err, &joined):
		return joined.Unwrap()
	case err != nil:
		return []error{err}
	}
	return nil
}

// optionName finds what may be the name of an option in a message of the library, and the values in quotes, which are none.
var optionName = regexp.MustCompile(`"(\\.|[^"\\])*"|[A-Z][\w.]*`)

// withFlags returns a message of the library with flags in the place of its options.
func withFlags(message string) string {
	flags := optionFlags()
	return optionName.ReplaceAllStringFunc(message, func(name string) string {
		if flag, known := flags[name]; known {
			return "--" + flag
		}
		return name
	})
}
