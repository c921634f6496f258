package server

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/distributedcache/cache/internal/programs/server/durable"
	"github.com/distributedcache/cache/storage"
)

// authMarker is an empty file in the data directory of a node whose latest start had authentication.
const authMarker = "auth.enabled"

// dirIdentity is what a data directory says about its node.
type dirIdentity struct {
	NodeID    string
	ClusterID string
	Shards    int
}

// readDirIdentity returns the identity of a data directory, or the zero value if it cannot be read.
func readDirIdentity(dir string) dirIdentity {
	if dir == "" {
		return dirIdentity{}
	}
	found, _ := storage.Inspect(storage.Config{Dir: dir}) // the start and the cache's preflight report the error
	return dirIdentity{NodeID: found.Identity.NodeID, ClusterID: found.Identity.ClusterID, Shards: found.Identity.Shards}
}

// exists reports whether a directory, which may be "" for none, has a file.
func exists(dir, name string) bool {
	_, err := os.Stat(filepath.Join(dir, name))
	return dir != "" && err == nil
}

// tokenFile returns the file with the administrator token. A gateway has none by default: it would create a token at each start.
func (c *config) tokenFile() string {
	if c.storeDir() == "" {
		return c.adminTokenFile
	}
	return cmp.Or(c.adminTokenFile, filepath.Join(c.dataDir, "admin.token"))
}

// checkDataDir refuses settings under which an existing node would lose its data or its authentication.
func (c *config) checkDataDir() error { return cmp.Or(c.checkFormerDataDir(), c.checkAuthentication()) }

// checkFormerDataDir refuses to leave a node behind in the data directory of the package. The unit and the image of 0.3.0 used
// that directory whatever the file or the environment said.
func (c *config) checkFormerDataDir() error {
	if c.formerDataDir == "" || !exists(c.formerDataDir, "IDENTITY") && !exists(c.formerDataDir, "IDENTITY.copy") {
		return nil
	}
	former, _ := os.Stat(c.formerDataDir)
	named, _ := os.Stat(c.dataDir)
	if os.SameFile(former, named) {
		return nil
	}
	return fmt.Errorf("this node's data is in %s, the package default, but CACHE_DATA_DIR or server.data_directory specifies %s. "+
		"To keep the data where it is, remove that setting. Otherwise stop the server and move the directory", c.formerDataDir, c.dataDir)
}

// checkAuthentication refuses a configuration file that turns authentication off by omission, as an empty or truncated one does.
func (c *config) checkAuthentication() error {
	if c.file == "" || c.given.auth {
		return nil
	}
	// Releases up to 0.3.0 wrote no marker, and leave the token behind when authentication is turned off on purpose.
	if hadIt := exists(c.storeDir(), authMarker) || c.emptyFile && exists(c.storeDir(), "admin.token"); !hadIt {
		return nil
	}
	return fmt.Errorf("the node in %s had authentication, but %s does not set security.enable_authentication; "+
		"restore the file if it is empty or truncated, or set that key to false to turn authentication off", c.dataDir, c.file)
}

// recordAuthentication updates the marker of an open data directory. A node with a full disk must still start, so errors are logged.
func (c *config) recordAuthentication(log *slog.Logger) {
	var err error
	switch marker := filepath.Join(c.dataDir, authMarker); {
	case c.storeDir() == "":
	case c.auth == exists(c.dataDir, authMarker):
	case c.auth:
		err = durable.Replace(marker, nil)
	default:
		log.Warn("authentication is disabled, but was enabled at the previous start")
		err = os.Remove(marker)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn("cannot record whether authentication is enabled", "error", err)
	}
}
