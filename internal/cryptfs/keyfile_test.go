package cryptfs

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/distributedcache/cache/internal/base"
)

// A key file that cannot be read may have the key, also if an older one is gone.
func TestUnreadableKeyFileIsNoWrongKey(t *testing.T) {
	unreadable := filepath.Join(t.TempDir(), "key")
	if err := os.Mkdir(unreadable, 0o700); err != nil {
		t.Fatal(err)
	}
	_, err := Unwrap(t.Context(), KeyFile(unreadable, unreadable+".gone"), []byte{wrappedByFile, 0})
	if !IsProviderUnavailable(err) || errors.Is(err, base.ErrInvalid) {
		t.Errorf("%v; want an error of no answer only", err)
	}
}
