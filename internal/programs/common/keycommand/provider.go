package keycommand

import (
	"bytes"
	"context"
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/distributedcache/cache"
)

const (
	keyBytes = 32
	// wrapFormat starts a wrapped key, and is followed by the nonce, ciphertext and tag of AES-256-GCM. It is the format of
	// cache.KeyFile, so a key can move between a file and a command without a rotation.
	wrapFormat = 1
)

// Provider returns the master keys of --key-command and --key-file, or nil if both are empty. With a command, all files are old keys.
func Provider(command Command, files []string) cache.KeyProvider {
	switch {
	case command != "":
		return &provider{command: command, oldFiles: files}
	case len(files) > 0:
		return cache.KeyFile(files[0], files[1:]...)
	}
	return nil
}

// Fingerprints runs the command and returns a name for each distinct key, the current one first. The names are not secret.
func (c Command) Fingerprints(ctx context.Context) (names []string, _ error) {
	keys, err := c.keys(ctx)
	for _, key := range keys {
		names = append(names, key.fingerprint())
	}
	return names, err
}

// Compare returns the fingerprint of the master key that has wrapped the data key after, and whether another one had wrapped before.
// The candidates are the keys of the command or, without one, the key in the file.
func Compare(ctx context.Context, command Command, file string, before, after []byte) (fingerprint string, changed bool, _ error) {
	masters, err := candidates(ctx, command, file)
	if err != nil {
		return "", false, err
	}
	opens := func(master masterKey, wrapped []byte) bool {
		return unseal([]masterKey{master}, bytes.TrimPrefix(wrapped, []byte{wrapFormat})) != nil
	}
	for _, master := range masters {
		if opens(master, after) {
			return master.fingerprint(), !opens(master, before), nil
		}
	}
	return "", false, errors.New("the master key was replaced during the rotation")
}

func candidates(ctx context.Context, command Command, file string) ([]masterKey, error) {
	if command != "" {
		return command.keys(ctx)
	}
	key, err := os.ReadFile(file)
	defer clear(key)
	if err != nil || len(key) != keyBytes {
		return nil, err
	}
	return []masterKey{masterKey(key)}, nil
}

type masterKey [keyBytes]byte

func (k masterKey) fingerprint() string {
	sum := sha256.Sum256(k[:])
	return "sha256:" + hex.EncodeToString(sum[:8])
}

func (k masterKey) cipher() (cipher.AEAD, error) {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// keys returns at least one key, or an error. Unusable output counts as an outage and not as a wrong key, because a pipeline
// whose first program fails still exits with 0.
func (c Command) keys(ctx context.Context) ([]masterKey, error) {
	output, err := c.run(ctx)
	if err != nil {
		return nil, err
	}
	defer clear(output)
	keys, err := parseKeys(output)
	if err != nil {
		return nil, fmt.Errorf("the key command %q must print %d random bytes in base64 or hexadecimal, but %w", c.String(), keyBytes, err)
	}
	return keys, nil
}

// parseKeys reads the output of a command. Its errors never quote the output.
func parseKeys(output []byte) (keys []masterKey, _ error) {
	if len(output) == keyBytes && !isText(output) {
		return []masterKey{masterKey(output)}, nil
	}
	for i, word := range strings.Fields(strings.TrimPrefix(string(output), "\ufeff")) {
		key, err := hex.DecodeString(word)
		if err != nil {
			key, err = base64.RawStdEncoding.DecodeString(strings.NewReplacer("-", "+", "_", "/").Replace(strings.TrimRight(word, "=")))
		}
		switch {
		case err != nil:
			return nil, fmt.Errorf("key %d is in another format, such as JSON or UTF-16", i+1)
		case len(key) > keyBytes && isText(key): // a KMS prints the stored text in base64 once more
			inner, err := parseKeys(key)
			if err != nil {
				return nil, fmt.Errorf("key %d has %d bytes", i+1, len(key))
			}
			keys = append(keys, inner...)
		case len(key) != keyBytes:
			return nil, fmt.Errorf("key %d has %d bytes", i+1, len(key))
		case !slices.Contains(keys, masterKey(key)):
			keys = append(keys, masterKey(key))
		}
	}
	if len(keys) == 0 {
		return nil, errors.New("it printed nothing")
	}
	return keys, nil
}

func isText(b []byte) bool {
	return utf8.Valid(b) && !bytes.ContainsFunc(b, func(r rune) bool { return !unicode.IsPrint(r) && !unicode.IsSpace(r) })
}

// reuseTime is how long Unwrap reuses the output of the command. A start or a restore may unwrap hundreds of data keys.
const reuseTime = 10 * time.Second

type provider struct {
	command  Command
	oldFiles []string
	recent   atomic.Pointer[result]
}

// result is the output of one run of the command.
type result struct {
	keys []masterKey
	at   time.Time
}

// Wrap implements cache.KeyProvider. It always runs the command, and leaves the output out of recent. The cache tests a
// wrapped key by unwrapping it, which then exposes a command that generates a new key each time.
func (p *provider) Wrap(ctx context.Context, key []byte) ([]byte, error) {
	keys, err := p.command.keys(ctx)
	if err != nil {
		return nil, err
	}
	if isText(keys[0][:]) {
		return nil, fmt.Errorf("%w: the key command printed an encoded password; create a key with: openssl rand -base64 32", cache.ErrInvalid)
	}
	aead, err := keys[0].cipher()
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte{wrapFormat}, nil, key, nil), nil
}

// unseal returns a data key, or nil if none of the master keys has sealed it.
func unseal(masters []masterKey, sealed []byte) []byte {
	for _, master := range masters {
		aead, err := master.cipher()
		if err != nil {
			continue
		}
		if key, err := aead.Open(nil, nil, sealed, nil); err == nil {
			return key
		}
	}
	return nil
}

// Unwrap implements cache.KeyProvider.
func (p *provider) Unwrap(ctx context.Context, wrapped []byte) ([]byte, error) {
	sealed, ok := bytes.CutPrefix(wrapped, []byte{wrapFormat})
	if !ok {
		return nil, fmt.Errorf("%w: the data key was not wrapped with a key file or a key command", cache.ErrInvalid)
	}
	if recent := p.recent.Load(); recent != nil && time.Since(recent.at) < reuseTime {
		if key := unseal(recent.keys, sealed); key != nil {
			return key, nil
		}
	}
	keys, err := p.command.keys(ctx)
	if err != nil {
		return nil, err
	}
	p.recent.Store(&result{keys: keys, at: time.Now()})
	if key := unseal(keys, sealed); key != nil {
		return key, nil
	}
	if len(p.oldFiles) == 0 {
		return nil, fmt.Errorf("%w: wrong key: no key from the key command can unwrap it; the command must print the same key each time, followed by any older keys", cache.ErrInvalid)
	}
	key, err := cache.KeyFile(p.oldFiles[0], p.oldFiles[1:]...).Unwrap(ctx, wrapped)
	if err != nil {
		return nil, fmt.Errorf("no key from the key command fits: %w", err)
	}
	return key, nil
}
