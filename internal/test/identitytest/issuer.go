// Package identitytest provides a mock OIDC issuer and a CA for client certificates.
package identitytest

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

// Claims are the claims of a token.
type Claims map[string]any

// Issuer signs tokens with ES256, independently of the library that verifies them.
type Issuer struct {
	URL  string
	Down atomic.Bool // requests fail
	key  atomic.Pointer[ecdsa.PrivateKey]
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func newKey() *ecdsa.PrivateKey { return must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)) }

func encode(b []byte) string { return base64.RawURLEncoding.EncodeToString(b) }

// NewIssuer returns an issuer without a server.
func NewIssuer(url string) *Issuer {
	i := &Issuer{URL: url}
	i.Rotate()
	return i
}

// StartIssuer returns an issuer that serves on a loopback port until the test ends.
func StartIssuer(t testing.TB) *Issuer {
	server := httptest.NewUnstartedServer(nil)
	i := NewIssuer("http://" + server.Listener.Addr().String())
	server.Config.Handler = i
	server.Start()
	t.Cleanup(server.Close)
	return i
}

// Rotate replaces the signing key. The key ID stays the same, which is the harder case for a verifier.
func (i *Issuer) Rotate() { i.key.Store(newKey()) }

// Keys returns the JWK set. It starts with a key of an unknown type.
func (i *Issuer) Keys() []byte {
	point := must(i.key.Load().PublicKey.Bytes())
	return must(json.Marshal(Claims{"keys": []Claims{
		{"kty": "future", "kid": "0"},
		{"kty": "EC", "crv": "P-256", "kid": "1", "x": encode(point[1:33]), "y": encode(point[33:])},
	}}))
}

// ServeHTTP serves discovery and the keys.
func (i *Issuer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case i.Down.Load():
		http.Error(w, "maintenance", http.StatusServiceUnavailable)
	case r.URL.Path == "/keys":
		_, _ = w.Write(i.Keys())
	default:
		_ = json.NewEncoder(w).Encode(Claims{"issuer": i.URL, "jwks_uri": i.URL + "/keys"})
	}
}

// Token returns a token for the subject "payments" and the audience "cache" that lasts an hour. changes replace claims, and a
// nil value removes one.
func (i *Issuer) Token(changes Claims) string {
	claims := Claims{"iss": i.URL, "aud": "cache", "sub": "payments", "exp": time.Now().Add(time.Hour).Unix()}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	text := encode([]byte(`{"alg":"ES256","kid":"1"}`)) + "." + encode(must(json.Marshal(claims)))
	digest := sha256.Sum256([]byte(text))
	r, s, err := ecdsa.Sign(rand.Reader, i.key.Load(), digest[:])
	if err != nil {
		panic(err)
	}
	return text + "." + encode(append(r.FillBytes(make([]byte, 32)), s.FillBytes(make([]byte, 32))...))
}
