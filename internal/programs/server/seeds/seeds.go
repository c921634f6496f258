// Package seeds discovers the cluster that a server belongs to. A seed is the API address of another server. The package asks
// each seed for the address of its cluster port.
package seeds

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/distributedcache/cache/internal/programs/server/durable"
)

// Route is the route of the API that has the address of a node, and, with POST, asks a server by itself to be the first node of a
// cluster.
const Route = "/api/cluster/address"

// Address is the answer to a GET of Route.
type Address struct {
	NodeID  string `json:"node_id"` // "" while it is not known
	Address string `json:"address"` // where other nodes reach this one
	Run     string `json:"run"`     // random at each start, so that a server recognizes itself
	Serving bool   `json:"serving"` // it is in a cluster, which others can join

	ClusterID      string `json:"cluster_id,omitempty"`      // while it is serving
	ExpectInferred bool   `json:"expect_inferred,omitempty"` // its --expect follows from its seeds
}

const (
	// seedTimeout bounds one request to a seed, seedPause is the time between two.
	seedTimeout = 2 * time.Second
	seedPause   = 200 * time.Millisecond
	// silentSeedTimeout is how long a seed is asked whose address is known from an
	// earlier start: it may have another one now, or be gone for good.
	silentSeedTimeout = 5 * time.Second
	// seedGrace is how long a seed may be silent without a word in the log, seedReminder the time between two words.
	seedGrace    = time.Second
	seedReminder = 10 * time.Second
	// adviceDelay is how long a seed may fail before Finder.Advise is called. After longWait, the wait is logged as an
	// error, and Advise is called again.
	adviceDelay = 3 * time.Second
	longWait    = time.Minute
	// maxAddressAnswer is more than any answer has.
	maxAddressAnswer = 4 << 10
)

// Finder finds the cluster addresses of seeds, which are named by the addresses
// of their APIs. Seeds may be this server, and need not be up yet.
type Finder struct {
	// Advise, if set, is called from time to time for a seed that keeps failing, concurrently for different seeds.
	Advise func(ctx context.Context, seed string, err error)

	seeds []string
	all   bool // every seed is needed, or one
	file  string
	log   *slog.Logger
	found map[string]string // by seed, what Find has found; "" = this server
	ask   Asker
	// answers has the latest response of each seed to Find.
	answers map[string]Address
	// shared reports whether a seed is the name of several servers, as that of a service is.
	shared func(ctx context.Context, seed string) bool
}

// An Asker asks a seed for its address.
type Asker func(ctx context.Context, seed string) (Address, error)

// File is in the data directory of each server that has been in a cluster.
const File = "seeds.json"

// catalogFile is in the data directory as soon as its node is in a cluster, which is before Save.
const catalogFile = "cluster/CATALOG"

// New returns the finder of the server whose data directory is dir. To found a cluster with others takes all of
// the seeds; to join a cluster takes one seed that is a member. If dir is "", nothing is kept between starts.
func New(seeds []string, all bool, dir string, ask Asker, log *slog.Logger) *Finder {
	f := &Finder{seeds: seeds, all: all, log: log, ask: ask, shared: leadsElsewhere}
	if dir != "" {
		f.file = filepath.Join(dir, File)
	}
	return f
}

// Find asks all seeds until enough have answered: all seeds, or a seed that is in a cluster. A server that has been
// a member may start with any other server. own is the run of this server. Addresses that were found
// at an earlier start stand in for those that do not answer: a server that has
// been in the cluster must be able to start while others are down.
func (f *Finder) Find(ctx context.Context, own string) (peers []string, err error) {
	if len(f.seeds) == 0 {
		return nil, nil
	}
	f.log.Info("contacting seeds", "seeds", f.seeds, "all_needed", f.all)
	known, member := f.load()
	f.answers = map[string]Address{}
	ctx, cancel := context.WithCancel(ctx)
	answers := make(chan found)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, seed := range f.seeds {
		asking.Go(func() { f.askUntilServing(ctx, seed, own, member, answers) })
	}
	fresh, joinable, late := map[string]string{}, false, false
	timeout := time.NewTimer(silentSeedTimeout)
	defer timeout.Stop()
	for !joinable && len(fresh) < len(f.seeds) && !(member && hasOther(fresh) && (late || !f.all)) && !(late && len(known) > 0) {
		select {
		case got := <-answers:
			a := got.answer
			f.answers[got.seed] = a
			if a.Run == own {
				a.Address = "" // one cannot join oneself
			}
			joinable = a.Serving && a.Address != "" // other nodes may be missing
			fresh[got.seed] = a.Address
		case <-timeout.C:
			late = true
		case <-ctx.Done():
			return nil, fmt.Errorf("while looking for the seeds: %w", context.Cause(ctx))
		}
	}
	f.found = fresh
	for seed, address := range known {
		if _, newer := fresh[seed]; !newer {
			fresh[seed] = address
		}
	}
	return f.peers(), nil
}

// Answer returns how a seed has responded to the last Find, or the zero Address if it has not.
func (f *Finder) Answer(seed string) Address { return f.answers[seed] }

// hasOther reports whether another server is among the addresses.
func hasOther(found map[string]string) bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(found)), func(address string) bool { return address != "" })
}

// found is an answer of a seed.
type found struct {
	seed   string
	answer Address
}

// askUntilServing passes the answers of a seed on until it is in a cluster, or is this server, or ctx ends.
func (f *Finder) askUntilServing(ctx context.Context, seed, own string, member bool, answers chan<- found) {
	for first := true; ; first = false {
		a := f.askUntilAnswered(ctx, seed, own)
		if ctx.Err() != nil {
			return
		}
		if first {
			f.log.Info("found a seed", "seed", seed, "node", a.NodeID, "address", a.Address)
		}
		if a.Serving || member || f.all || a.Run == own || !f.shared(ctx, seed) { // else the next answer may be that of a member
			select {
			case answers <- found{seed, a}:
			case <-ctx.Done():
			}
		}
		if a.Serving || a.Run == own {
			return
		}
		select {
		case <-time.After(seedPause):
		case <-ctx.Done():
		}
	}
}

// peers returns the addresses that were found, without this server's; none if
// there are no others. If no present seed has an address, as after a move to another network, the seeds of earlier starts stand in.
func (f *Finder) peers() []string {
	if peers := f.addressesOf(f.seeds); len(peers) > 0 {
		return peers
	}
	return f.addressesOf(slices.Sorted(maps.Keys(f.found)))
}

// addressesOf returns the addresses of the other servers among seeds, each once.
func (f *Finder) addressesOf(seeds []string) (peers []string) {
	for _, seed := range seeds {
		if a := f.found[seed]; a != "" && !slices.Contains(peers, a) {
			peers = append(peers, a)
		}
	}
	return peers
}

// errItself says that the name of several servers has led to this one, which is not what it stands for.
var errItself = errors.New("the name led to this server, but it also resolves to others or cannot be resolved again")

// leadsElsewhere reports whether the host of an address, which leads to this server, has other IP addresses than those of
// this machine, or may have: a server that takes itself for the only one founds a cluster.
func leadsElsewhere(ctx context.Context, address string) bool {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return false
	}
	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil || len(ips) < 2 {
		return err != nil
	}
	own, err := net.InterfaceAddrs()
	return err != nil || slices.ContainsFunc(ips, func(ip net.IPAddr) bool {
		return !ip.IP.IsLoopback() && !slices.ContainsFunc(own, func(a net.Addr) bool {
			n, ok := a.(*net.IPNet)
			return ok && n.IP.Equal(ip.IP)
		})
	})
}

// askUntilAnswered asks a seed until it answers or ctx ends, which gives an empty answer. own is the run of this server.
func (f *Finder) askUntilAnswered(ctx context.Context, seed, own string) Address {
	began := time.Now()
	remind, advise := began.Add(seedGrace), began.Add(adviceDelay)
	for {
		asking, cancel := context.WithTimeout(ctx, seedTimeout)
		a, err := f.ask(asking, seed)
		cancel()
		if err == nil && a.Run == own && f.shared(ctx, seed) { // a slow name server needs time of its own
			err = errItself
		}
		if err == nil {
			return a
		}
		if ctx.Err() != nil {
			return Address{}
		}
		if now := time.Now(); !now.Before(remind) {
			level := slog.LevelWarn
			if now.Sub(began) >= longWait {
				level = slog.LevelError
			}
			f.log.Log(ctx, level, "waiting for a seed", "seed", seed, "error", err)
			remind = now.Add(seedReminder)
		}
		if now := time.Now(); f.Advise != nil && !now.Before(advise) {
			f.Advise(ctx, seed, err)
			advise = now.Add(longWait)
		}
		select {
		case <-time.After(seedPause):
		case <-ctx.Done():
			return Address{}
		}
	}
}

// load returns the addresses that were found at an earlier start. They are a
// hint: without them, or if they are wrong, seeds are waited for. member says that the server has been in a cluster.
func (f *Finder) load() (known map[string]string, member bool) {
	if f.file == "" {
		return nil, false
	}
	text, err := os.ReadFile(f.file)
	if err == nil {
		err = json.Unmarshal(text, &known)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		f.log.Warn("cannot read the saved seed addresses", "file", f.file, "error", err)
	}
	return known, WasMember(filepath.Dir(f.file))
}

// WasMember reports whether the server of a data directory has been in a cluster. A member that takes itself for a new server
// waits for all seeds, so a damaged file counts too, as does the node's own record.
func WasMember(dir string) bool {
	return dir != "" && slices.ContainsFunc([]string{File, catalogFile}, func(name string) bool {
		_, err := os.Stat(filepath.Join(dir, name))
		return err == nil
	})
}

// Save keeps the addresses for the next start, once the server is in the cluster.
// Earlier the next start might run without seeds that it needs.
func (f *Finder) Save() {
	if f.file == "" {
		return
	}
	text, err := json.Marshal(f.found)
	if err == nil {
		err = durable.Replace(f.file, text)
	}
	if err != nil {
		f.log.Warn("cannot save the seed addresses", "file", f.file, "error", err)
	}
}
