package server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// clusterConfig is what the flags say about the cluster.
type clusterConfig struct {
	seeds       string // separated by commas
	port        string // "" = not given
	expect      int
	zone        string
	leaderZones string // separated by commas
	replication int
	insecure    bool
	noReplicas  bool
	readLeases  bool // alone, it does not make the server a cluster node
	tls         tlsFiles
	// expectInferred means that expect follows from the seeds of the configuration file.
	expectInferred bool
}

// tlsFiles are the files of a node's certificate.
type tlsFiles struct{ cert, key, ca string }

// maxSeeds bounds the list: a few seeds that are usually up are enough.
const maxSeeds = 32

// parseSeeds reads a list of other servers, by the addresses of their APIs.
func parseSeeds(list string) ([]string, error) {
	seeds := flagvalue.List(list)
	if len(seeds) > maxSeeds {
		return nil, fmt.Errorf("%d seeds; the limit is %d", len(seeds), maxSeeds)
	}
	for i, seed := range seeds {
		if slices.Contains(seeds[:i], seed) {
			return nil, fmt.Errorf("%q is listed twice", seed)
		}
		host, p, err := net.SplitHostPort(seed)
		n, numErr := strconv.ParseUint(p, 10, 16)
		if err != nil || numErr != nil || n == 0 || host == "" || strings.ContainsAny(host, " \t\"'/") {
			return nil, fmt.Errorf("invalid seed %q; expected host:port, such as node1:8080 or [fd00::1]:8080", seed)
		}
	}
	return seeds, nil
}

// clustered reports whether the server is one of a cluster: any of the flags
// that only mean something then makes it so.
func (c *config) clustered() bool {
	return c.cluster != clusterConfig{readLeases: c.cluster.readLeases}
}

// clusterPortOffset is how far the default port for the other nodes is above that of the API.
const clusterPortOffset = 1000

// setCluster makes options those of a node of a cluster that listens at addr.
func (c *config) setCluster(opts *cache.Options, addr string, peers []string) {
	cc := c.cluster
	opts.Cluster = cache.ClusterOptions{
		Addr: addr, Advertise: c.advertised(addr), Peers: peers, Expect: cc.expect,
		Zone: cc.zone, ReplicationFactor: cc.replication, Insecure: cc.insecure, ReadLeases: cc.readLeases,
		NoReplicas: cc.noReplicas,
	}
	opts.Security.TLS = cache.TLSOptions{CertFile: cc.tls.cert, KeyFile: cc.tls.key, CAFile: cc.tls.ca}
	c.tuning.setCluster(opts)
}

// clusterAddress returns what to listen on for the other nodes, for a server
// whose API is at rest. If the default port is taken, another one is used.
func (c *config) clusterAddress(ctx context.Context, rest net.Addr) (string, error) {
	if given := c.cluster.port; given != "" && given != "0" {
		return net.JoinHostPort(c.listenAddress, given), nil
	}
	at := 0
	if c.cluster.port == "" {
		at = rest.(*net.TCPAddr).Port + clusterPortOffset
	}
	if at > 65535 {
		return "", fmt.Errorf("the default --cluster-port would be %d, which is out of range; set it explicitly", at)
	}
	l, err := c.listenAt(ctx, c.listenAddress, port(at), false) // others have to be told before the cache listens there
	if err != nil {
		return "", fmt.Errorf("listen for the cluster: %w", err)
	}
	return net.JoinHostPort(c.listenAddress, strconv.Itoa(l.Addr().(*net.TCPAddr).Port)), l.Close()
}

// advertised returns the address that other nodes dial for a node that listens on another one; "" if the library chooses it.
func (c *config) advertised(listening string) string {
	host := cmp.Or(c.advertise, c.certifiedName)
	_, port, err := net.SplitHostPort(listening)
	if host == "" || err != nil {
		return ""
	}
	return net.JoinHostPort(host, port)
}

// seedClient returns what asks other servers for their cluster addresses. The certificate of this server may be that of all.
func (c *config) seedClient() *seeds.Client {
	client := seeds.NewClient(c.scheme(), c.cluster.tls.ca, c.apiCert)
	if c.sockets != nil {
		client.Transport.DialContext = c.sockets.DialContext
	}
	return client
}

// fillDefaults fills in what follows from the rest, so that a trial on one machine needs no more than the
// addresses, and a cluster no more than its file and certificates in their place. from says where
// settings come from, by flag.
func (c *config) fillDefaults(from map[string]string) {
	c.given.auth, c.given.metricsPort = from["auth"] != "", from["metrics-port"] != ""
	c.given.logDir, c.given.backupRoot = from["log-dir"] != "", from["backup-root"] != ""
	c.given.restoreTo = from["restore-to"] != ""
	c.given.dataDir = from["data-dir"] != ""
	c.archive.s3.PathStyleGiven = from["s3-path-style"] != ""
	cc := &c.cluster
	mayBootstrap := !c.standby.bootstrap && !cc.noReplicas
	if c.file != "" && strings.HasPrefix(from["seeds"], c.file+":") && from["expect"] == "" && mayBootstrap {
		cc.expect = 1 + c.otherSeeds() // the files of the servers of a cluster name one another
		cc.expectInferred = true
	}
	if c.auth && c.apiCert == "" && c.apiKey == "" && !c.loopback() {
		if files := c.certificates(); files != (tlsFiles{}) {
			c.apiCert, c.apiKey = files.cert, files.key
		}
	}
	if !c.clustered() || cc.tls != (tlsFiles{}) || cc.insecure {
		return
	}
	if cc.insecure = c.loopback(); !cc.insecure {
		cc.tls = c.certificates()
	}
}

// otherSeeds returns how many of the seeds are other servers. knownOwn are seeds that were found to be this server.
func (c *config) otherSeeds(knownOwn ...string) int {
	others := map[string]bool{}
	for _, seed := range flagvalue.List(c.cluster.seeds) {
		if slices.Contains(knownOwn, seed) {
			continue
		}
		host, port, _ := net.SplitHostPort(seed) // parseSeeds has checked it
		own := c.isOwnHost(seedHost(host)) || strings.EqualFold(host, "localhost") && seedHost(c.listenAddress) == "::1"
		if host = seedHost(host); port != c.port.String() || !own {
			others[net.JoinHostPort(host, port)] = true
		}
	}
	return len(others)
}

// seedHost returns the canonical spelling of a host. A server that listens on localhost binds 127.0.0.1.
func seedHost(host string) string {
	if host = flagvalue.Host(host); host == "localhost" {
		return "127.0.0.1"
	}
	return host
}

// isOwnHost reports whether a host, as seedHost spells it, is known to be this server. It resolves no names.
// Each loopback address may have its own server on the same port, unless this one listens on all addresses.
func (c *config) isOwnHost(host string) bool {
	ip := net.ParseIP(host)
	if net.ParseIP(c.listenAddress).IsUnspecified() {
		if ip.IsLoopback() {
			return true
		}
		own, _ := net.InterfaceAddrs() // without them the server waits for one more
		if slices.ContainsFunc(own, func(a net.Addr) bool { n, ok := a.(*net.IPNet); return ok && n.IP.Equal(ip) }) {
			return true
		}
	}
	return slices.ContainsFunc([]string{c.nodeID, c.listenAddress, c.advertise, c.certifiedName}, func(own string) bool { return seedHost(own) == host })
}

// certDir is where certificates are looked for that are not named: beside the configuration, or where
// the server was started.
func (c *config) certDir() string {
	if c.file != "" {
		return filepath.Join(filepath.Dir(c.file), "certs")
	}
	return "certs"
}

// certName is the name that the files of this server's certificate have there.
func (c *config) certName() string { return cmp.Or(c.nodeID, "node1") }

// certificates returns the files that cachectl certs has made for this server; none if they are not
// there. Files that this user may not look at count as there, so that reading them gives the true error.
func (c *config) certificates() tlsFiles {
	if c.nodeID == "" {
		return tlsFiles{}
	}
	in := func(name string) string { return filepath.Join(c.certDir(), name) }
	files := tlsFiles{cert: in(c.nodeID + ".pem"), key: in(c.nodeID + ".key"), ca: in("ca.pem")}
	for _, file := range []string{files.cert, files.key, files.ca} {
		if _, err := os.Stat(file); errors.Is(err, fs.ErrNotExist) {
			return tlsFiles{}
		}
	}
	return files
}
