package server

import (
	"cmp"
	"flag"
	"fmt"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/archiveurl"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
)

// standbyConfig holds the --standby flags.
type standbyConfig struct {
	bootstrap bool
	source    string
	endpoint  string
	region    string
	lineage   string
	reads     bool
	delay     time.Duration
}

func standbyFlags(c *config, fs *flag.FlagSet) {
	s := &c.standby
	fs.BoolVar(&s.bootstrap, "standby", false, "create a standby from the primary's archive, if --data-dir is empty and there are no --seeds; never changes an existing role")
	fs.StringVar(&s.source, "standby-source", "", "`URL` of the other site's archive; set it on all nodes of both sites (default: --archive)")
	fs.StringVar(&s.endpoint, "standby-s3-endpoint", "", "`URL` of the S3 service that holds --standby-source (default: --s3-endpoint)")
	fs.StringVar(&s.region, "standby-s3-region", "", "`region` of the bucket of --standby-source (default: --s3-region)")
	fs.StringVar(&s.lineage, "standby-lineage", "", "`ID` of the lineage that a new standby follows, if the archive has several unrelated ones")
	fs.BoolVar(&s.reads, "standby-reads", false, "serve reads while this site is a standby; they lag behind the primary")
	fs.Var(flagvalue.Duration(&s.delay, 0), "standby-delay", "`duration` by which a standby stays behind, to leave time to catch a mistake")
}

// standbySource returns where the other site archives. The URL is empty if that is this site's own archive.
func (c *config) standbySource() (url string, s3 archiveurl.S3) {
	s := &c.standby
	s3 = c.archive.s3
	s3.Endpoint = cmp.Or(s.endpoint, s3.Endpoint)
	s3.Region = cmp.Or(s.region, s3.Region)
	if s3 == c.archive.s3 {
		return s.source, s3
	}
	return cmp.Or(s.source, c.archive.url), s3
}

func (c *config) validateStandby(fault func(bad bool, format string, args ...any)) {
	s := &c.standby
	url, s3 := c.standbySource()
	if url != "" {
		err := archiveurl.Check(url, s3)
		fault(err != nil, "--standby-source or --standby-s3-endpoint: %v", err)
	}
	local := archiveurl.Dir(cmp.Or(url, c.archive.url)) != ""
	fault(local && s.endpoint+s.region != "", "--standby-s3-endpoint and --standby-s3-region require an s3:// URL in --standby-source")
	fault(*s != standbyConfig{} && s.source == "" && c.archive.url == "", "the --standby flags require the primary's archive in --standby-source or --archive")
	fault(s.bootstrap && c.restore != "", "--standby and --restore cannot be combined; --standby restores from the archive itself")
	fault(s.bootstrap && c.cluster.expect != 0,
		"--standby and --expect cannot be combined; start one server with --standby and without --seeds, then start the others with it as their seed")
}

// openStandbySource returns the other site's archive, or nil if that is this site's own.
func (c *config) openStandbySource() (cache.ObjectStore, error) {
	url, s3 := c.standbySource()
	if url == "" {
		return nil, nil
	}
	store, err := archiveurl.Open(url, s3)
	if err != nil {
		return nil, fmt.Errorf("--standby-source: %w", err)
	}
	return store, nil
}

func (s *standbyConfig) options(source cache.ObjectStore) cache.StandbyOptions {
	if *s == (standbyConfig{}) {
		return cache.StandbyOptions{}
	}
	return cache.StandbyOptions{Bootstrap: s.bootstrap, Source: source, Lineage: s.lineage, Reads: s.reads, Delay: s.delay}
}
