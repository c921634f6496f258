package node

import (
	"os"
	"syscall"
	"time"

	"github.com/distributedcache/cache/internal/base/errno"
)

const alertDescriptors = "out_of_descriptors"

// descriptorHold is for how long a lack of descriptors counts after it was seen. A process at its limit has a free one now and then.
const descriptorHold = 2500 * time.Millisecond

func lacksDescriptors(err error) bool { return errno.Is(err, syscall.EMFILE, syscall.ENFILE) }

// lookDescriptors finds out whether the process can open a file. Otherwise an idle node would notice only when its log needs the
// next one. seen is when it last could not, before and after the call.
func (n *Node) lookDescriptors(seen time.Time) time.Time {
	f, err := os.Open(os.DevNull)
	if err == nil {
		_ = f.Close() // it was only read
	}
	if lacksDescriptors(err) || lacksDescriptors(n.host.Writable()) {
		seen = time.Now()
	}
	exhausted := time.Since(seen) < descriptorHold
	n.outOfDescriptors.Store(exhausted)
	n.alert(alertDescriptors, "the process is out of file descriptors, so it cannot open files or connections", exhausted)
	return seen
}
