package node

import (
	"os"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base/errno"
)

const alertDescriptors = "out_of_descriptors"

// descriptorHold is how long the process counts as out of file descriptors after the last failure. Without it the state would flap,
// because a process at its limit occasionally has a free descriptor.
const descriptorHold = 2500 * time.Millisecond

func lacksDescriptors(err error) bool { return errno.Is(err, syscall.EMFILE, syscall.ENFILE) }

// checkDescriptors tests whether the process can open a file, and updates the alert. Without this test, an idle node would notice the
// shortage only when its log needs a new file. seen is the time of the last failure, and the result is its updated value.
func (n *Node) checkDescriptors(seen time.Time) time.Time {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // the file was opened read-only
	}
	if lacksDescriptors(err) || lacksDescriptors(n.host.Writable()) {
		seen = time.Now()
	}
	exhausted := time.Since(seen) < descriptorHold
	n.outOfDescriptors.Store(exhausted)
	n.alert(alertDescriptors, "the process is out of file descriptors, so it cannot open files or connections", exhausted)
	return seen
}
