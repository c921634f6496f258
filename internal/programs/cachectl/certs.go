package cachectl

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/distributedcache/cache/security"

	"github.com/spf13/pflag"
)

// certsFlags are the flags of certs.
type certsFlags struct {
	dir, cluster string
	shared       bool
}

func (o *certsFlags) define(fs *pflag.FlagSet) {
	pathFlag(fs, &o.dir, "dir", "certs", "output `directory`")
	fs.StringVar(&o.cluster, "cluster", "default", "cluster `name`")
	fs.BoolVar(&o.shared, "shared", false, "identify no node, so that all nodes with --tls-server-name NAME can use the certificate")
}

// run makes a certificate for each server, of a CA that is made with the first. The servers find them
// by the names of the files.
func (o *certsFlags) run(_ context.Context, c *call, args []string) error {
	_, err := os.Stat(filepath.Join(o.dir, "ca.key"))
	var ca *security.DevCA
	which := "a new CA"
	switch {
	case err == nil:
		ca, err = security.OpenDevCA(o.dir)
		which = "the existing CA in " + o.dir
	case errors.Is(err, fs.ErrNotExist):
		ca, err = security.NewDevCA(o.dir, o.cluster)
	}
	if err != nil {
		return err
	}
	of := ca.Certificate().Subject.Organization[0]
	if c.given["cluster"] && of != o.cluster {
		return usagef("%s holds the CA of cluster %q; use --dir to choose another directory for %q", o.dir, of, o.cluster)
	}
	issue, copyTo := ca.Issue, "each server's two files to the certs directory next to that server's configuration"
	if o.shared {
		issue, copyTo = ca.IssueShared, "the two files to every node, and specify them with --tls-ca, --tls-cert, --tls-key and --tls-server-name"
	}
	made := map[string]security.CertFiles{}
	for _, arg := range args {
		node, more, _ := strings.Cut(arg, "=")
		hosts := []string{node, "localhost", "127.0.0.1", "::1"}
		for host := range strings.SplitSeq(more, ",") {
			if host != "" && host != node {
				hosts = append(hosts, host)
			}
		}
		if made[node], err = issue(node, hosts...); err != nil {
			return err
		}
	}
	if c.json {
		return c.printJSON(made)
	}
	c.printf("Signed by %s for cluster %q:\n", which, of)
	for _, arg := range args {
		node, _, _ := strings.Cut(arg, "=")
		c.printf("%s: %s, %s\n", node, made[node].CertFile, made[node].KeyFile)
	}
	c.printf("Copy ca.pem and %s.\n"+
		"Keep %s secret: anyone who has it can join the cluster. The certificates are valid for one year.\n", copyTo, filepath.Join(o.dir, "ca.key"))
	return nil
}
