package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"gopkg.in/ini.v1"
)

// credentialTimeout bounds a lookup. Outside a cloud, the address of the instance metadata may never respond.
const credentialTimeout = 15 * time.Second

// errNoCredentials is reported to callers as fs.ErrPermission.
var errNoCredentials = errors.New("no usable credentials")

// credentialChain implements the order in the package documentation. The SDK's own chain hides errors, and falls back
// to the next identity or to anonymous requests. The SDK serializes calls of the methods of credentials.Provider.
type credentialChain struct {
	static credentials.Value
	client *http.Client
	region string               // the region for the Security Token Service (STS); may be empty
	closed context.Context      // canceled by Store.Close, because the SDK does not pass a request's context to a lookup
	source credentials.Provider // the provider of the latest credentials; nil before the first lookup

	latest atomic.Pointer[credentials.Value]
}

// Retrieve implements credentials.Provider.
func (c *credentialChain) Retrieve() (credentials.Value, error) {
	return c.RetrieveWithCredContext(nil)
}

// IsExpired implements credentials.Provider.
func (c *credentialChain) IsExpired() bool { return c.source == nil || c.source.IsExpired() }

// RetrieveWithCredContext implements credentials.Provider.
func (c *credentialChain) RetrieveWithCredContext(*credentials.CredContext) (credentials.Value, error) {
	ctx, cancel := context.WithTimeout(c.closed, credentialTimeout)
	defer cancel()
	source, value, err := c.lookUp(&credentials.CredContext{Client: c.client, Context: ctx})
	if err != nil {
		c.source = nil
		return credentials.Value{}, fmt.Errorf("%w: %v", errNoCredentials, err)
	}
	c.source = source
	c.latest.Store(&value)
	return value, nil
}

func (c *credentialChain) lookUp(cc *credentials.CredContext) (credentials.Provider, credentials.Value, error) {
	for _, source := range []credentials.Provider{&credentials.Static{Value: c.static}, &credentials.EnvAWS{}} {
		value, err := source.RetrieveWithCredContext(cc)
		if (value.AccessKeyID == "") != (value.SecretAccessKey == "") {
			return nil, value, errors.New("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY must be set together")
		}
		if value.AccessKeyID != "" {
			return source, value, err
		}
	}

	if p := readProfile(profileName()); p.assumesRole() || p.runsProcess() || p.hasStaticKeys() {
		return c.fromProfile(cc, p, 0)
	}
	file := &credentials.FileAWSCredentials{}
	value, err := file.RetrieveWithCredContext(cc)
	if err == nil && value.AccessKeyID != "" {
		return file, value, nil
	}
	if err := profileError(err); err != nil {
		return nil, value, err
	}
	return fromMachine(cc)
}

func profileName() string { return cmp.Or(os.Getenv("AWS_PROFILE"), "default") }

// fromMachine returns the credentials of the pod, container or instance.
func fromMachine(cc *credentials.CredContext) (credentials.Provider, credentials.Value, error) {
	const advice = "set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_SHARED_CREDENTIALS_FILE"
	if strings.EqualFold(os.Getenv("AWS_EC2_METADATA_DISABLED"), "true") &&
		!anySet("AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI") {
		return nil, credentials.Value{}, errors.New(advice)
	}
	role := &credentials.IAM{}
	value, err := role.RetrieveWithCredContext(cc)
	if err != nil {
		return nil, value, fmt.Errorf("%s; looking for an IAM role failed: %w", advice, err)
	}
	return role, value, nil
}

// profileError explains why the AWS files supplied no credentials. It returns nil if the files are not meant to be used: no
// environment variable selects them, and there is no default profile with credentials.
func profileError(err error) error {
	_, unreadable := errors.AsType[*fs.PathError](err)
	_, noHome := os.UserHomeDir()
	_, noDefault := ini.Empty().GetSection("default") // the parser has no sentinel error for a missing section, so compare with its text
	switch named := anySet("AWS_PROFILE", "AWS_SHARED_CREDENTIALS_FILE"); {
	case !named && (err == nil || unreadable || noHome != nil || err.Error() == noDefault.Error()):
		return nil
	case unreadable:
		return fmt.Errorf("read the AWS profile: %w", err)
	}
	return unusableProfile(profileName())
}

func anySet(variables ...string) bool {
	for _, name := range variables {
		if os.Getenv(name) != "" {
			return true
		}
	}
	return false
}

// redact removes the credentials from a message. A service or proxy may quote the request's headers in its response.
func (c *credentialChain) redact(message string) string {
	if v := c.latest.Load(); v != nil {
		for _, secret := range []string{v.SessionToken, v.SecretAccessKey, v.AccessKeyID} {
			if secret != "" {
				message = strings.ReplaceAll(message, secret, "[redacted]")
			}
		}
	}
	return message
}
