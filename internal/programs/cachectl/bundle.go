package cachectl

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/flagvalue"

	"github.com/spf13/pflag"
)

// bundleFlags are the flags of bundle.
type bundleFlags struct {
	file  string
	since time.Duration
	keys  bool
}

func (o *bundleFlags) define(fs *pflag.FlagSet) {
	fs.VarP(typedValue{flagvalue.Path(&o.file, ""), "file"}, "output", "o", "output file, or - for standard output (default bundle-TIME.zip)")
	durationFlag(fs, &o.since, "since", 0, "include only log lines newer than this")
	fs.BoolVar(&o.keys, "keys", false, "include hot keys and the keys of slow operations, which may be personal data")
}

// run has each server that was named put its part into one file. Those that do not answer are noted
// in it.
func (o *bundleFlags) run(ctx context.Context, c *call, _ []string) error {
	if o.file == "-" {
		return o.printBundle(ctx, c)
	}
	file := cmp.Or(o.file, "bundle-"+time.Now().UTC().Format("20060102T150405Z")+".zip")
	out, err := os.OpenFile(file, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	z := zip.NewWriter(out)
	missing, err := o.addBundles(ctx, c, z)
	if err = errors.Join(err, z.Close(), out.Close()); err != nil {
		return errors.Join(err, os.Remove(file))
	}
	without := ""
	if len(missing) > 0 {
		without = "; missing: " + strings.Join(missing, "; ")
	}
	got := len(flagvalue.List(c.server)) - len(missing)
	return c.say(map[string]any{"file": file, "missing": missing}, "wrote %s with data from %s%s\n", file, plural(got, "server"), without)
}

// printBundle writes the bundle to stdout, as in a container from which no file can be fetched.
func (o *bundleFlags) printBundle(ctx context.Context, c *call) error {
	if c.out.terminal || c.json {
		return usagef("-o - writes a zip file to standard output: redirect it to a file and omit --json")
	}
	z := zip.NewWriter(c.out)
	missing, err := o.addBundles(ctx, c, z)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		_, _ = fmt.Fprintf(c.errors, "missing from the bundle: %s\n", strings.Join(missing, "; "))
	}
	return z.Close()
}

// addBundles copies the parts of all servers, and returns which are missing. It fails if all are.
func (o *bundleFlags) addBundles(ctx context.Context, c *call, z *zip.Writer) (missing []string, err error) {
	missing = []string{}
	servers := flagvalue.List(c.server)
	for _, server := range servers {
		_, _ = fmt.Fprintf(c.errors, "collecting from %s\n", server)
		if partErr := o.addBundle(ctx, c.at(server), z); partErr != nil {
			missing = append(missing, server+": "+partErr.Error())
			err = moreTelling(err, partErr)
		}
	}
	if len(missing) == len(servers) || len(missing) == 0 {
		return missing, err
	}
	w, err := z.Create("missing.txt")
	if err == nil {
		_, err = io.WriteString(w, strings.Join(missing, "\n")+"\n")
	}
	return missing, err
}

// addBundle copies the parts of the server, below its name.
func (o *bundleFlags) addBundle(ctx context.Context, c *call, z *zip.Writer) error {
	if err := c.connect(ctx); err != nil {
		return err
	}
	c.limit = 2 * c.timeout
	path := "/api/debug/bundle?keys=" + strconv.FormatBool(o.keys)
	if o.since > 0 {
		path += "&since=" + o.since.String()
	}
	part, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	r, err := zip.NewReader(bytes.NewReader(part), int64(len(part)))
	if err != nil {
		return err
	}
	dir := url.PathEscape(strings.TrimPrefix(strings.TrimPrefix(c.servers[0], "http://"), "https://"))
	for _, f := range r.File {
		f.Name = dir + "/" + f.Name
		if err := z.Copy(f); err != nil {
			return err
		}
	}
	return nil
}
