package archive

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/test/testkit"
)

// encryptedFile has a manifest for the master keys 1, 2 and 3 of testkit.
const encryptedFile = "testdata/encrypted.json"

func unwrapWith(t testing.TB, keys testkit.Keys) Unwrap {
	return func(wrapped []byte) ([]byte, error) { return cryptfs.Unwrap(t.Context(), keys, wrapped) }
}

// newEncrypted returns a manifest as encryptedFile has it; each has other random numbers.
func newEncrypted(t testing.TB) []byte {
	t.Helper()
	key := bytes.Repeat([]byte{7}, cryptfs.KeyBytes)
	wrapped, err := cryptfs.Wrap(t.Context(), testkit.Keys(1), key)
	if err != nil {
		t.Fatal(err)
	}
	forms := Keys{Wrapped: wrapped}
	for i, node := range []string{"node-2", "node-3"} {
		r, err := cryptfs.NewRecipient(t.Context(), testkit.Keys(2+i))
		if err != nil {
			t.Fatal(err)
		}
		sealed, err := r.Seal(node, key)
		if err != nil {
			t.Fatal(err)
		}
		forms.Others = append(forms.Others, sealed)
	}
	m := testManifest(2)
	data, err := encryptManifest(&m, encodeManifest(t, m), key, forms)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

// A manifest that was written once opens with the master key of each node that it is for.
func TestEncryptedManifestGolden(t *testing.T) {
	if _, err := os.Stat(encryptedFile); testkit.Updating() && errors.Is(err, fs.ErrNotExist) {
		if err := os.WriteFile(encryptedFile, newEncrypted(t), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(encryptedFile)
	if err != nil {
		t.Fatal(err)
	}
	want := encodeManifest(t, testManifest(2))
	for _, data := range [][]byte{golden, newEncrypted(t)} {
		for keys := testkit.Keys(1); keys <= 4; keys++ {
			manifest, _, err := decryptManifest(data, unwrapWith(t, keys))
			switch {
			case keys <= 3 && (err != nil || !bytes.Equal(manifest, want)):
				t.Errorf("master key %d: %s, %v", keys, manifest, err)
			case keys > 3 && (!errors.Is(err, base.ErrInvalid) || !strings.Contains(err.Error(), `["node-1" "node-2" "node-3"]`)):
				t.Errorf("another master key: %v, want ErrInvalid with the nodes", err)
			}
		}
	}
}

// FuzzEncryptedManifest feeds any bytes, sealed with the right checksum if asked.
func FuzzEncryptedManifest(f *testing.F) {
	data := newEncrypted(f)
	f.Add(data, false)
	f.Add(data[:len(data)-checksumBytes], true)
	f.Add([]byte(`{"format": 2, "key": "AQ==", "sealed": "", "others": [{}, {"node": "a", "wrapped": "Ag==", "sealed": "AA=="}]`), true)
	f.Fuzz(func(t *testing.T, data []byte, sealed bool) {
		if sealed {
			data = appendChecksum(data)
		}
		for _, keys := range []testkit.Keys{1, 2} {
			if _, _, err := decryptManifest(data, unwrapWith(t, keys)); err != nil && !errors.Is(err, base.ErrCorrupt) && !errors.Is(err, base.ErrInvalid) {
				t.Fatalf("untyped error %v", err)
			}
		}
	})
}

// A key service that does not answer is no wrong key, although the backup has keys of other nodes too.
func TestSilentKeyServiceIsNoWrongKey(t *testing.T) {
	_, _, err := decryptManifest(newEncrypted(t), func(wrapped []byte) ([]byte, error) {
		return cryptfs.Unwrap(t.Context(), silentKeys{testkit.Keys(2)}, wrapped)
	})
	if !errors.Is(err, base.ErrUnavailable) || errors.Is(err, base.ErrInvalid) {
		t.Errorf("%v; want ErrUnavailable only", err)
	}
}

// silentKeys recognizes what others have wrapped, and gives no answer for the rest.
type silentKeys struct{ testkit.Keys }

func (k silentKeys) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	_, err := k.Keys.Unwrap(ctx, wrapped)
	return nil, cmp.Or(err, context.DeadlineExceeded)
}
