// Package keycommand gets master keys from a program, such as the client of Vault or of a key management service.
//
// The program prints one key per line, in base64 or hexadecimal, with the current key first. A single key may also be 32 raw
// bytes. Keys are reused for seconds at most, so the cache's periodic test of its provider shows whether a restart would succeed.
package keycommand

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"regexp"
	"strings"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/base/cmdline"
)

// Command is a program with its arguments, separated by white space. Quotes group words. No shell is involved.
type Command string

// Parse validates a command. The empty text means none.
func Parse(text string) (Command, error) {
	if text == "" {
		return "", nil
	}
	_, err := Command(text).words()
	return Command(text), err
}

// String omits the arguments, which may contain credentials.
func (c Command) String() string {
	words, _ := c.words() // an invalid command has none
	if len(words) > 1 {
		return words[0] + " ..."
	}
	return strings.Join(words, "")
}

func (c Command) words() ([]string, error) {
	words, err := cmdline.Split(string(c), cmdline.ShellOperators)
	switch {
	case err != nil:
		return nil, err
	case len(words) == 0 || words[0] == "" || strings.Contains(words[0], "="):
		return nil, errors.New("the command must start with a program")
	}
	return words, nil
}

const (
	// timeout is less than the cache allows a provider, so that the error names the command.
	timeout = 25 * time.Second
	// maxOutputBytes has room for about 250 keys.
	maxOutputBytes = 16 << 10
)

// run returns the standard output of the command.
func (c Command) run(ctx context.Context) ([]byte, error) {
	words, err := c.words()
	if err != nil {
		return nil, fmt.Errorf("%w: key command: %w", cache.ErrInvalid, err)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	stdout := &capped{overflow: cancel}
	stderr := &capped{overflow: func() {}}
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Stdout = stdout
	cmd.Stderr = stderr
	cmd.WaitDelay = time.Second // a child of the program, such as an agent, may keep the pipes open
	err = cmd.Run()
	switch {
	case len(stdout.text) > maxOutputBytes:
		err = fmt.Errorf("it printed more than %d bytes", maxOutputBytes)
	case err == nil || errors.Is(err, exec.ErrWaitDelay):
		return stdout.text, nil
	case ctx.Err() != nil:
		err = errors.New("it did not finish in time")
	}
	return nil, fmt.Errorf("the key command %q failed: %w%s", c.String(), err, excerpt(stderr.text))
}

// excerpt returns the end of a program's error output for a message, without anything that could be a key.
func excerpt(stderr []byte) string {
	const length = 400
	text := regexp.MustCompile(`[\w+/=-]{43,}`).ReplaceAll(stderr, []byte("[redacted]"))
	text = bytes.Join(bytes.Fields(text), []byte(" "))
	if len(text) == 0 {
		return ""
	}
	return fmt.Sprintf(": %q", text[max(len(text)-length, 0):])
}

// capped keeps one byte more than maxOutputBytes and discards the rest.
type capped struct {
	text     []byte
	overflow func()
}

// Write implements io.Writer.
func (c *capped) Write(p []byte) (int, error) {
	c.text = append(c.text, p[:min(len(p), maxOutputBytes+1-len(c.text))]...)
	if len(c.text) > maxOutputBytes {
		c.overflow()
	}
	return len(p), nil
}
