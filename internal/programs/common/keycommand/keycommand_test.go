package keycommand

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache"
)

func needShell(t *testing.T) {
	if _, err := exec.LookPath("sh"); err != nil {
		t.Skip("the commands of this test need a Unix system")
	}
}

func TestWords(t *testing.T) {
	for text, want := range map[Command][]string{
		"vault  kv\tget\n":               {"vault", "kv", "get"},
		`sh -c 'a | b "$c"' x="y z" ''`:  {"sh", "-c", `a | b "$c"`, "x=y z", ""},
		`"C:\Program Files\get key.exe"`: {`C:\Program Files\get key.exe`},
		"a | b":                          nil,
		"a $HOME":                        nil,
		"a 'b":                           nil,
		"TOKEN=secret vault":             nil,
		" ":                              nil,
	} {
		if got, err := text.words(); !slices.Equal(got, want) || (err != nil) != (want == nil) {
			t.Errorf("%s: %q, %v", string(text), got, err)
		}
	}
}

func TestOutputFormats(t *testing.T) {
	key := bytes.Repeat([]byte{0xfb, '\n'}, keyBytes/2)
	text := base64.StdEncoding.EncodeToString(key)
	for _, output := range []string{string(key), text, "\ufeff" + text + "\r\n\r\n", base64.RawURLEncoding.EncodeToString(key), hex.EncodeToString(key) + "\n" + text,
		base64.StdEncoding.EncodeToString([]byte(text+"\n")) + "\n", // as aws kms decrypt prints the output of openssl rand -base64
	} {
		if got, err := parseKeys([]byte(output)); err != nil || !slices.Equal(got, []masterKey{masterKey(key)}) {
			t.Errorf("%q: %x, %v", output, got, err)
		}
	}
	for _, output := range []string{"", "\n", text[:32], `{"key":"` + text + `"}`, "Warning: old version\n" + text, text + "\n" + text[:40]} {
		if _, err := parseKeys([]byte(output)); err == nil || strings.Contains(err.Error(), text[:8]) {
			t.Errorf("%q: %v", output, err)
		}
	}
}

func TestKeyMovesBetweenFileAndCommand(t *testing.T) {
	needShell(t)
	file := filepath.Join(t.TempDir(), "master key")
	if err := cache.NewKeyFile(file); err != nil {
		t.Fatal(err)
	}
	providers := []cache.KeyProvider{cache.KeyFile(file), Provider(Command("cat '"+file+"'"), nil)}
	dataKey := bytes.Repeat([]byte{7}, keyBytes)
	for i, p := range providers {
		wrapped, err := p.Wrap(t.Context(), dataKey)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := providers[1-i].Unwrap(t.Context(), wrapped); err != nil || !bytes.Equal(got, dataKey) {
			t.Errorf("provider %d: %x, %v", i, got, err)
		}
	}
}

func TestFailingCommands(t *testing.T) {
	needShell(t)
	secret := strings.Repeat("41", keyBytes)
	for command, want := range map[string]struct {
		err  error
		text string
	}{
		"sh -c 'echo sealed " + secret + " >&2; exit 2'": {cache.ErrUnavailable, "sealed [redacted]"},
		"no-such-program":          {cache.ErrUnavailable, "not found"},
		"true":                     {cache.ErrUnavailable, "printed nothing"},
		"head -c 100000 /dev/zero": {cache.ErrUnavailable, "printed more than"},
		"echo " + secret:           {cache.ErrInvalid, "encoded password"},
		"head -c 32 /dev/urandom":  {cache.ErrInvalid, "the same key each time"},
	} {
		opts := cache.Options{Dir: t.TempDir()}
		opts.Security.Encryption.Keys = Provider(Command(command), nil)
		c, err := cache.Open(opts)
		if err == nil {
			t.Fatalf("%s: the cache opened; Close: %v", command, c.Close())
		}
		if !errors.Is(err, want.err) || !strings.Contains(err.Error(), want.text) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: %v", command, err)
		}
		if _, err := os.Stat(filepath.Join(opts.Dir, "KEYS")); err == nil {
			t.Errorf("%s: the directory has keys that nothing can unwrap", command)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	if _, err := Command("sleep 60").keys(ctx); err == nil || !strings.Contains(err.Error(), "in time") {
		t.Errorf("a hanging command: %v", err)
	}
}
