//go:build unix

package apitls

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/security"
)

// The client whose handshake finds the files hanging is served too.
func TestFilesOnADeadShare(t *testing.T) {
	testkit.RowOnly(t)
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "default")
	if err != nil {
		t.Fatal(err)
	}
	files, err := ca.Issue("node1", "127.0.0.1")
	must(t, err)
	c, err := Open(files.CertFile, files.KeyFile, slog.New(slog.DiscardHandler))
	must(t, err)
	testkit.DeadShare(t, files.CertFile)
	testkit.Eventually(t, time.Minute, "the report of the disk", func() bool {
		if cert, err := c.TLS().GetCertificate(nil); cert == nil || err != nil {
			t.Error(cert, err)
		}
		return strings.Contains(c.Unused(), "has not responded")
	})
}
