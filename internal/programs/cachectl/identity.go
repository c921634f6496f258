package cachectl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net/http"
	"os"
	"strings"
)

func whoamiCommand() command {
	return command{
		name: "whoami", run: whoami,
		short:   "Show the principal and roles of your token or certificate",
		example: "whoami --token-file oidc.token\nwhoami --ca ca.pem --client-cert ann.pem --client-key ann.key",
	}
}

func whoami(ctx context.Context, c *call, _ []string) error {
	me, body, err := ask[struct {
		Name  string
		Roles []string
	}](ctx, c, http.MethodGet, "/api/auth/whoami", nil)
	if err != nil {
		return err
	}
	return c.say(body, "principal  %s\nroles      %s\n", me.Name, orDash(strings.Join(me.Roles, ",")))
}

// addClientCertificate makes connections present --client-cert, which implies TLS.
func (c *call) addClientCertificate() error {
	if c.clientCert == "" {
		if c.clientKey != "" {
			return usagef("--client-key requires --client-cert")
		}
		return nil
	}
	first, err := c.readClientCertificate()
	if err != nil {
		return fmt.Errorf("reading --client-cert and --client-key, which must be unencrypted PEM files: %w", err)
	}
	if c.tls == nil {
		c.tls = &tls.Config{MinVersion: tls.VersionTLS12}
	}
	c.tls.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		if renewed, err := c.readClientCertificate(); err == nil {
			return &renewed, nil
		}
		return &first, nil
	}
	return nil
}

func (c *call) readClientCertificate() (tls.Certificate, error) {
	var texts [2][]byte
	for i, file := range []string{c.clientCert, cmp.Or(c.clientKey, c.clientCert)} {
		text, err := os.ReadFile(file)
		if err != nil {
			return tls.Certificate{}, err
		}
		texts[i] = bytes.ReplaceAll(text, []byte("\ufeff"), nil)
	}
	return tls.X509KeyPair(texts[0], texts[1])
}

// tokenSource returns the TokenFrom of a client, or nil without a token. An OIDC token may expire during a watch or an import,
// so a regular file is read again after a rejection.
func (c *call) tokenSource() func(context.Context) (string, error) {
	if c.token == "" {
		return nil
	}
	return func(context.Context) (string, error) {
		if info, err := os.Stat(c.tokenFile); err != nil || !info.Mode().IsRegular() {
			return c.token, nil
		}
		return c.readToken()
	}
}
