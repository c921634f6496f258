package s3

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/distributedcache/cache/internal/base/cmdline"
)

const (
	// maxProcessOutput is far more than the few KiB of a session token.
	maxProcessOutput = 64 << 10
	// processLifetime is how long credentials without an expiry time are reused, so that rotated keys take effect.
	processLifetime = 10 * time.Second
)

// processProvider runs the credential_process of a profile. Its errors never quote the arguments or the output.
type processProvider struct {
	credentials.Expiry
	command string
}

// Retrieve implements credentials.Provider.
func (p *processProvider) Retrieve() (credentials.Value, error) {
	return p.RetrieveWithCredContext(&credentials.CredContext{Context: context.Background()})
}

// RetrieveWithCredContext implements credentials.Provider.
func (p *processProvider) RetrieveWithCredContext(cc *credentials.CredContext) (credentials.Value, error) {
	words := splitCommand(p.command)
	if len(words) == 0 {
		return credentials.Value{}, errors.New("credential_process is blank or lacks a closing quote")
	}
	var output boundedOutput
	cmd := exec.CommandContext(cc.Context, words[0], words[1:]...)
	cmd.Stdout = &output
	cmd.WaitDelay = time.Second // a child of the process may keep the pipe open
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) {
		return credentials.Value{}, fmt.Errorf("credential_process %s: %w", words[0], errors.Join(err, cc.Context.Err()))
	}
	var value credentials.Value
	err := json.Unmarshal(bytes.TrimPrefix(output, []byte("\uFEFF")), &value)
	if err != nil || value.AccessKeyID == "" || value.SecretAccessKey == "" {
		return credentials.Value{}, fmt.Errorf("credential_process %s must print JSON with AccessKeyId and SecretAccessKey", words[0])
	}
	if value.Expiration.IsZero() {
		value.Expiration = time.Now().Add(processLifetime)
	}
	value.SignerType = credentials.SignatureV4
	p.SetExpiration(value.Expiration, credentials.DefaultExpiryWindow)
	return value, nil
}

// splitCommand returns the words of a command, or nil if a quote is not closed.
func splitCommand(command string) (words []string) {
	if _, err := exec.LookPath(command); err == nil {
		return []string{command} // the INI parser removes the quotes around a lone path
	}
	words, _ = cmdline.Split(command, "") // the caller reports that there are no words
	return words
}

type boundedOutput []byte

// Write implements io.Writer.
func (b *boundedOutput) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxProcessOutput {
		return 0, errors.New("too much output")
	}
	*b = append(*b, p...)
	return len(p), nil
}
