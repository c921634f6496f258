package identity

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strings"
	"time"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"
)

const (
	fetchTimeout = 10 * time.Second
	// maxResponseBytes is about fifty times the size of a large provider's keys.
	maxResponseBytes = 1 << 20
)

// endpoint says how to get the keys of an issuer. Its files are read for each fetch, because Kubernetes renews them.
type endpoint struct {
	Issuer    string `yaml:"issuer"`
	KeysURL   string `yaml:"jwks_url"`
	CAFile    string `yaml:"ca_file"`
	TokenFile string `yaml:"token_file"`
}

// fetch returns the issuer's current keys. It repeats the discovery, because their URL can change.
func (e endpoint) fetch(ctx context.Context) (*keySet, error) {
	client, err := detached(ctx, e.client)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	at, err := e.discover(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("discovery: %.500s", err)
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, at, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Cache-Control", "no-cache")
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s returned %s", at, response.Status)
	}
	text, err := io.ReadAll(response.Body)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", at, err)
	}
	return parseKeys(text)
}

// discover returns the URL of the keys.
func (e endpoint) discover(ctx context.Context, client *http.Client) (string, error) {
	if e.KeysURL != "" {
		return e.KeysURL, nil
	}
	provider, err := oidc.NewProvider(oidc.ClientContext(ctx, client), e.Issuer)
	if err != nil {
		return "", err
	}
	var found struct {
		KeysURL string `json:"jwks_uri"`
	}
	err = provider.Claims(&found)
	return found.KeysURL, err
}

// parseKeys reads a JWK set. It skips keys of unknown types and for other uses, as RFC 7517 asks.
func parseKeys(text []byte) (*keySet, error) {
	var published struct {
		Keys []json.RawMessage `json:"keys"`
	}
	if err := json.Unmarshal(text, &published); err != nil || published.Keys == nil {
		return nil, errors.New("the response is not a JSON Web Key Set")
	}
	set := &keySet{text: text}
	for i, raw := range published.Keys {
		key, err := parseKey(raw)
		switch {
		case err != nil:
			set.skipped = append(set.skipped, fmt.Sprintf("key %d: %.200s", i+1, err))
		case key.IsPublic() && (key.Use == "" || key.Use == "sig"):
			set.keys = append(set.keys, key)
		}
	}
	return set, nil
}

// parseKey reads a JWK. It ignores the certificate and its thumbprints, which issuers encode in many ways, and base64 padding.
func parseKey(raw json.RawMessage) (key jose.JSONWebKey, err error) {
	var members map[string]any
	if err := json.Unmarshal(raw, &members); err != nil {
		return key, err
	}
	maps.DeleteFunc(members, func(name string, _ any) bool { return strings.HasPrefix(name, "x5") })
	for _, name := range []string{"n", "e", "x", "y"} {
		if number, ok := members[name].(string); ok {
			members[name] = strings.TrimRight(number, "=")
		}
	}
	if raw, err = json.Marshal(members); err == nil {
		err = key.UnmarshalJSON(raw)
	}
	return key, err
}

func (e endpoint) client() (*http.Client, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if e.CAFile != "" {
		roots, err := new(files).certificates(e.CAFile)
		if err != nil {
			return nil, err
		}
		config.RootCAs = poolOf(roots)
	}
	transport := &issuerTransport{next: &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		TLSClientConfig:     config,
		TLSHandshakeTimeout: fetchTimeout,
		DisableKeepAlives:   true,
	}}
	if e.TokenFile != "" {
		text, err := new(files).read(e.TokenFile, maxTokenBytes)
		if err != nil {
			return nil, err
		}
		transport.token = strings.TrimSpace(strings.TrimPrefix(string(text), byteOrderMark))
	}
	return &http.Client{Transport: transport}, nil
}

// issuerTransport requires TLS, authenticates requests and bounds responses.
type issuerTransport struct {
	next  http.RoundTripper
	token string
}

// RoundTrip implements http.RoundTripper. The token does not follow redirects.
func (t *issuerTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := checkURL(r.URL.String()); err != nil {
		return nil, err
	}
	if t.token != "" && r.Response == nil {
		r = r.Clone(r.Context())
		r.Header.Set("Authorization", "Bearer "+t.token)
	}
	response, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	response.Body = http.MaxBytesReader(nil, response.Body, maxResponseBytes)
	return response, nil
}
