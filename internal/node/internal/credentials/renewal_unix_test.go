//go:build unix

package credentials

import (
	"testing"

	"github.com/distributedcache/cache/internal/test/testkit"
)

// Files that hang hold up no caller.
func TestFilesHang(t *testing.T) {
	source, issue := withFiles(t)
	first, _ := source.Current()
	testkit.DeadShare(t, issue("n").CAFile)
	_ = source.RenewalError()
	if cfg, err := source.Current(); cfg != first || err != nil || !source.Busy() {
		t.Errorf("the credentials in use are gone, or no read hangs: %v", err)
	}
}
