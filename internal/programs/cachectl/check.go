package cachectl

import (
	"context"

	"github.com/distributedcache/cache"

	"github.com/spf13/pflag"
)

// checkFlags are the flags of check.
type checkFlags struct {
	keys keyFlags
}

func (o *checkFlags) define(fs *pflag.FlagSet) {
	o.keys.define(fs, "comma-separated key `files` of an encrypted directory, newest first")
}

// run reads a data directory on this machine, without a server.
func (o *checkFlags) run(ctx context.Context, c *call, args []string) error {
	done := c.working("checking the data directory")
	report, err := cache.CheckWith(ctx, o.keys.directory(args[0]))
	done()
	if err != nil {
		return err
	}
	if c.json {
		report.Problems = append([]string{}, report.Problems...) // not null
		return yesOrNo(len(report.Problems) == 0, c.printJSON(report))
	}
	c.printf("%s, %s; %s\n", plural(int(report.Records), "record"), bytesText(report.Bytes), plural(len(report.Problems), "problem"))
	for _, p := range report.Problems {
		c.printf("  %s\n", p)
	}
	return yesOrNo(len(report.Problems) == 0, nil)
}
