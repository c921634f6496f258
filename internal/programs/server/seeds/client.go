package seeds

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
)

// Client sends the requests of Route.
type Client struct {
	// Transport may be changed before the first request.
	Transport *http.Transport
	scheme    string
}

// NewClient returns a Client for servers whose APIs have a scheme, http or https: all servers of a cluster have TLS on
// their API or none has. Their certificates are verified by the CAs of the system and by those in the files roots.
func NewClient(scheme string, roots ...string) *Client {
	transport := &http.Transport{DisableKeepAlives: true}
	if scheme == "https" {
		pool, err := x509.SystemCertPool()
		if err != nil {
			pool = x509.NewCertPool()
		}
		for _, file := range roots {
			if pem, err := os.ReadFile(file); err == nil { // the server reports a file that cannot be read
				pool.AppendCertsFromPEM(pem)
			}
		}
		transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}
	}
	return &Client{Transport: transport, scheme: scheme}
}

// NewAsker returns the method Invite of NewClient.
func NewAsker(scheme string, roots ...string) Asker { return NewClient(scheme, roots...).Invite }

// ErrStandalone says that a seed is a standalone server.
var ErrStandalone = errors.New("the seed is not in a cluster yet")

// ErrRefused says that a standalone seed lets no server join until it is restarted with other settings.
var ErrRefused = errors.New("the seed lets no server join")

// Ask asks a seed for its address, and changes nothing there.
func (c *Client) Ask(ctx context.Context, seed string) (Address, error) {
	return c.send(ctx, http.MethodGet, seed)
}

// Invite is Ask, but also asks a standalone server to become the first node of a cluster.
func (c *Client) Invite(ctx context.Context, seed string) (Address, error) {
	a, err := c.Ask(ctx, seed)
	if errors.Is(err, ErrStandalone) {
		if _, err = c.send(ctx, http.MethodPost, seed); err == nil {
			err = ErrStandalone // for a moment
		}
	}
	return a, err
}

// send asks a seed where it is, or, with POST, to be the first node of a cluster.
func (c *Client) send(ctx context.Context, method, seed string) (a Address, err error) {
	req, err := http.NewRequestWithContext(ctx, method, c.scheme+"://"+seed+Route, nil)
	if err != nil {
		return a, err
	}
	res, err := (&http.Client{Transport: c.Transport}).Do(req)
	if err != nil {
		return a, err
	}
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(io.LimitReader(res.Body, maxAddressAnswer))
	if err != nil {
		return a, err
	}
	if c.scheme == "http" && bytes.Contains(body, []byte("HTTP request to an HTTPS server")) {
		return a, errors.New("the seed uses TLS on its API and this server does not; give all servers the same --auth and --api-tls-cert settings")
	}
	if !json.Valid(body) {
		return a, fmt.Errorf("unexpected response %s; is this the API address of a cache server?", res.Status)
	}
	switch {
	case res.StatusCode == http.StatusNotFound && method == http.MethodGet:
		return a, ErrStandalone
	case res.StatusCode == http.StatusConflict:
		return a, fmt.Errorf("%w: %s", ErrRefused, bytes.TrimSpace(body))
	case res.StatusCode != http.StatusOK:
		return a, fmt.Errorf("the seed responded with %s: %s", res.Status, body)
	case method == http.MethodPost:
		return a, nil
	}
	err = json.Unmarshal(body, &a)
	if _, _, noAddress := net.SplitHostPort(a.Address); err == nil && noAddress != nil {
		err = fmt.Errorf("the seed reported the invalid cluster address %q", a.Address)
	}
	return a, err
}
