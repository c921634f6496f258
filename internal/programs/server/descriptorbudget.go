package server

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// descriptorBudget divides the file descriptors of the process between the cache and the clients.
type descriptorBudget struct {
	limit     int // 0 if there is none
	dataFiles int // that exist
}

// baseDescriptors is what a busy node needs for its logs, its peers and the files that it is writing, with some to spare.
const baseDescriptors = 256

// mostForCache returns what the cache needs with any amount of data: the data files that package storage keeps open, and
// baseDescriptors. A limit far below the documented one is shared.
func (b descriptorBudget) mostForCache() int {
	openDataFiles := min(max(b.limit/4, 1000), 16384)
	return min(openDataFiles+baseDescriptors, b.limit/3)
}

// margin returns what the cache gets besides a descriptor for each data file.
func (b descriptorBudget) margin() int {
	return min(max(b.limit/16, baseDescriptors), b.mostForCache())
}

// forClients returns how many connections the API and the Redis ports may have together.
func (b descriptorBudget) forClients() int {
	return b.limit - min(b.dataFiles+b.margin(), b.mostForCache())
}

// onlyForAPI returns the part of forClients that Redis clients cannot take, so that a leak of theirs does not lock the operator out.
func (b descriptorBudget) onlyForAPI() int { return min(b.limit/16, 1024) }

// forRedis returns the number of connections, on all ports together, from which the Redis ports refuse clients.
func (b descriptorBudget) forRedis() int { return b.forClients() - b.onlyForAPI() }

// keptFree returns how many descriptors a new connection must leave unused, whoever holds the others.
func (b descriptorBudget) keptFree() int { return min(b.margin(), baseDescriptors) / 4 }

// excess returns how many connections must be closed: because new data files have used half of the margin, or because the
// process is exhausted in spite of it.
func (b descriptorBudget) excess(clients int, exhausted bool) int {
	switch {
	case b.limit == 0:
		return 0
	case clients > b.forClients()+b.margin()/2:
		return clients - b.forClients()
	case exhausted:
		return min(b.overSafeShare(clients), b.margin())
	}
	return 0
}

// overSafeShare returns how many connections hold descriptors that the cache may need one day.
func (b descriptorBudget) overSafeShare(clients int) int {
	return max(clients-(b.limit-b.mostForCache()), 0)
}

// countDataFiles returns the number of data files in the data directory.
func (c *config) countDataFiles() (int, error) {
	if c.storeDir() == "" {
		return 0, nil
	}
	files, err := os.ReadDir(filepath.Join(c.dataDir, "data"))
	count := 0
	for _, file := range files {
		if strings.HasSuffix(file.Name(), ".sst") {
			count++
		}
	}
	return count, err
}

// storedBudget returns the budget of this process before the cache is open.
func (c *config) storedBudget() descriptorBudget {
	dataFiles, _ := c.countDataFiles() // a new node has none, and Open reports other errors
	return descriptorBudget{limit: descriptorLimit(), dataFiles: dataFiles}
}

// descriptorNotes returns the connection limits that a budget cannot reach.
func (c *config) descriptorNotes(b descriptorBudget) (notes []string) {
	note := func(flag string, configured, room int) {
		if b.limit > 0 && configured > room {
			notes = append(notes, fmt.Sprintf("%s is %d, but the limit of %d file descriptors leaves room for %d connections, and fewer as "+
				"the data grows; raise it (ulimit -n, LimitNOFILE), or lower %[1]s", flag, configured, b.limit, room))
		}
	}
	note("--max-connections", c.maxConnections, b.forClients())
	if c.redis.port != "" {
		note("--redis-max-connections", c.redis.maxConnections, b.forRedis())
	}
	return notes
}
