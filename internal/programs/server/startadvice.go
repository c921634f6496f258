package server

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base/keytext"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/server/seeds"
)

// This file turns the reasons for which a first cluster does not form into commands that the user can paste. The server never
// applies them itself, because they open it to the network.

// invocation is the command line that started the server.
type invocation struct {
	program string
	flags   map[string]string // those that can be repeated in a log
	others  bool              // there are more, which may contain secrets
}

func newInvocation(program string, from *sources) *invocation {
	repeatable := []string{"config", "port", "node-id", "data-dir", "seeds", "expect", "listen-address", "cluster-port", "auth", "metrics-port", "backup-root", "no-replicas"}
	in := &invocation{program: program, flags: map[string]string{}}
	from.flags.VisitAll(func(f *flag.Flag) {
		switch {
		case from.from[f.Name] != fromFlag:
		case slices.Contains(repeatable, f.Name):
			in.flags[f.Name] = f.Value.String()
		default:
			in.others = true
		}
	})
	return in
}

// commandWith returns the server's command line with some flags added or replaced.
func (c *config) commandWith(changes map[string]string) string {
	in := cmp.Or(c.invocation, &invocation{program: "cache_server"})
	all := map[string]string{}
	maps.Copy(all, in.flags)
	maps.Copy(all, changes)
	command := keytext.Quote(in.program) + " " + flagsText(all)
	if in.others {
		command += " (and your other flags)"
	}
	return command
}

func flagsText(flags map[string]string) string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(flags)) {
		words = append(words, "--"+name+"="+keytext.Quote(flags[name]))
	}
	return strings.Join(words, " ")
}

// cachectlProgram returns how to run cachectl: by its name, or by its path if it is only next to the server.
func cachectlProgram() string {
	dir, _ := filepath.Split(os.Args[0])
	if _, err := exec.LookPath("cachectl"); err == nil || dir == "" {
		return "cachectl"
	}
	if _, err := exec.LookPath(dir + "cachectl"); err != nil {
		return "cachectl"
	}
	return keytext.Quote(dir + "cachectl")
}

// certsCommand returns the command that creates certificates for this server and its seeds, all from one CA. It takes the
// first label of a seed's name for its node ID. A seed that is an IP address has to print its own command.
func (c *config) certsCommand() string {
	machine := c.machine()
	own, others, byAddress := []string{c.advertise}, []string{}, false
	for _, host := range c.seedHosts() {
		label, _, _ := strings.Cut(host, ".")
		switch ip := net.ParseIP(host); {
		case host == "localhost" || ip.IsLoopback():
		case ip != nil:
			byAddress = true
		case isNameOf(host, c.certName()) || isNameOf(host, machine.hostname):
			own = append(own, host)
		default:
			others = append(others, certsArgument(label, host))
		}
	}
	for _, ip := range machine.addresses {
		listens := c.loopback() || net.ParseIP(c.listenAddress).IsUnspecified() || ip.String() == c.listenAddress
		if byAddress && listens && ip.IsGlobalUnicast() {
			own = append(own, ip.String())
		}
	}
	nodes := append([]string{certsArgument(c.certName(), own...)}, slices.Compact(others)...)
	return fmt.Sprintf("%s certs --dir %s %s", cachectlProgram(), keytext.Quote(c.certDir()), strings.Join(nodes, " "))
}

// certsArgument returns the argument of cachectl certs for a node with further host names.
func certsArgument(node string, hosts ...string) string {
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return host == "" || host == node })
	if len(hosts) == 0 {
		return keytext.Quote(node)
	}
	return keytext.Quote(node + "=" + strings.Join(hosts, ","))
}

// copyCertificates follows certsCommand.
const copyCertificates = "run every such command on one machine, then copy ca.pem and each server's two files to the same directory on its machine"

// noCertificates says how to get what is missing.
func (c *config) noCertificates() string {
	return fmt.Sprintf("cluster nodes need TLS certificates, and none were found for %q in %s. To create them:\n  %s\n"+
		"Then copy ca.pem and each server's two files to the same directory on its machine. To use your own, set --tls-cert, --tls-key and --tls-ca. "+
		"Loopback addresses need no certificates", c.certName(), c.certDir(), c.certsCommand())
}

// networkFlags returns the flags that this server lacks to be in a cluster with servers on other machines.
func (c *config) networkFlags() map[string]string {
	flags := map[string]string{}
	if c.loopback() {
		flags["listen-address"] = "0.0.0.0"
	}
	if !c.given.auth {
		flags["auth"] = "false"
	}
	if c.cluster.seeds == "" && c.cluster.port == "" {
		flags["cluster-port"] = strconv.Itoa(int(c.port) + clusterPortOffset)
	}
	return flags
}

// networkSteps returns, as attributes of a log record, how to make this server a node that other machines can reach.
func (c config) networkSteps() []any {
	flags := c.networkFlags()
	if c.nodeID == "" { // which names its certificate
		c.nodeID = cmp.Or(readDirIdentity(c.storeDir()).NodeID, c.machine().hostname)
		flags["node-id"] = c.nodeID
	}
	var steps []any
	if c.cluster.tls == (tlsFiles{}) {
		steps = append(steps, "create_certificates", c.certsCommand(), "then", copyCertificates)
	}
	steps = append(steps, "restart_as", c.commandWith(flags))
	if flags["auth"] != "" {
		steps = append(steps, "note", "--auth=false lets anyone on the network read and write; --auth requires tokens and HTTPS instead")
	}
	return steps
}

// firstNodeFlags returns what a seed that was started as a standalone server needs.
func firstNodeFlags(seed string) string {
	_, text, _ := net.SplitHostPort(seed)
	port, _ := strconv.Atoi(text) // parseSeeds has checked it
	return flagsText(map[string]string{"listen-address": "0.0.0.0", "auth": "false", "cluster-port": strconv.Itoa(port + clusterPortOffset)})
}

// adviseOnSeed logs an error if a setting explains why a seed has failed with err. A server that bootstraps with others, and
// a member, expect their seeds to be down at times.
func (s *server) adviseOnSeed(ctx context.Context, seed string, err error, member bool) {
	host, _, _ := net.SplitHostPort(seed)
	machine := s.machine()
	at, joins := machine.locate(ctx, host), !member && s.cluster.expect == 0
	switch {
	case ctx.Err() != nil:
	case s.unreachableFromOthers() && (at == elsewhere || at == onInterface):
		s.logLoopbackOnly(seed)
	case errors.Is(err, seeds.ErrRefused):
		s.log.Error("the seed is a standalone server; its log has the command that restarts it as the first node of a cluster", "seed", seed, "error", err)
	case joins && at == unresolved && s.loopback():
		s.log.Error("the name of a seed does not resolve; add it to DNS or /etc/hosts, or use the loopback address if the servers run on this machine",
			"seed", seed, "restart_as", s.commandWith(map[string]string{"seeds": s.seedsOnLoopback(ctx, &machine)}))
	case joins && at == elsewhere && errors.Is(err, syscall.ECONNREFUSED):
		s.log.Error("the seed refuses connections; if it is running, it listens only on a loopback address or another port",
			"seed", seed, "add_to_first_server", firstNodeFlags(seed))
	}
}

// adviseOnPeers logs an error if a seed has responded, but will not be able to reach this server.
func (s *server) adviseOnPeers(ctx context.Context, find *seeds.Finder) {
	if !s.unreachableFromOthers() {
		return
	}
	machine := s.machine()
	for _, seed := range flagvalue.List(s.cluster.seeds) {
		if host, _, err := net.SplitHostPort(find.Answer(seed).Address); err == nil && machine.locate(ctx, host) == elsewhere {
			s.logLoopbackOnly(seed)
			return
		}
	}
}

// unreachableFromOthers reports whether other machines have no way to this server. A proxy may forward to an advertised one.
func (c *config) unreachableFromOthers() bool { return c.loopback() && c.advertise == "" }

func (s *server) logLoopbackOnly(seed string) {
	s.log.Error("this server listens only on a loopback address, so it cannot form a cluster with a seed on the network",
		slices.Concat([]any{"seed", seed}, s.networkSteps(), []any{"add_to_first_server", firstNodeFlags(seed)})...)
}

// seedsOnLoopback returns the seeds, with the loopback address in place of each name that does not resolve.
func (s *server) seedsOnLoopback(ctx context.Context, machine *thisMachine) string {
	list := flagvalue.List(s.cluster.seeds)
	for i, seed := range list {
		if host, port, _ := net.SplitHostPort(seed); machine.locate(ctx, host) == unresolved {
			list[i] = net.JoinHostPort("127.0.0.1", port)
		}
	}
	return strings.Join(list, ",")
}

// refusalLogInterval is the least time between two errors about servers that want to join. They need no token, and ask five
// times a second.
const refusalLogInterval = time.Minute

// logRefusedInvitation logs how to let in the server at the address from.
func (s *server) logRefusedInvitation(from string) {
	now, last := time.Now().UnixNano(), s.refusalLogged.Load()
	if now-last < int64(refusalLogInterval) || !s.refusalLogged.CompareAndSwap(last, now) {
		return
	}
	steps := s.networkSteps()
	if s.loopback() { // so the other server runs on this machine too
		steps = []any{"restart_as", s.commandWith(map[string]string{"cluster-port": s.networkFlags()["cluster-port"]})}
	}
	s.log.Error("another server wants to join, but this one is standalone", append([]any{"from", from}, steps...)...)
}

// logHowToAdmit tells the user of a named, standalone server on a loopback address how to let other machines join. That server
// never sees their attempts, and its command is also that of a single node, so this is not an error.
func (s *server) logHowToAdmit() {
	if s.loopback() && !s.clustered() && s.nodeID != "" {
		s.log.Info("other machines cannot reach this server; to let them join it in a cluster, follow these steps", s.networkSteps()...)
	}
}
