package identity

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"

	"github.com/distributedcache/cache"
)

// maxTokenBytes is large enough for a token that lists 200 groups, and below the size limit for Redis commands before AUTH.
const maxTokenBytes = 15 << 10

// IsToken reports whether a bearer token has the form of a JWT. The cache's own tokens contain no dot.
func IsToken(text string) bool { return strings.Contains(text, ".") }

// Token returns the identity of a JWT, for [cache.Cache.AsIdentity], which reports and audits a rejection.
// If the signing key is unknown, Token waits briefly for the issuer's current keys.
func (v *Verifier) Token(ctx context.Context, token, source string) cache.Identity {
	if len(token) > maxTokenBytes {
		return rejected(source, fmt.Errorf("the token has %d bytes; the limit is %d", len(token), maxTokenBytes))
	}
	if c := v.tokens.find(token); c != nil && c.verdict().err == nil {
		return c.identity(source)
	}
	c := &credential{text: token, generation: &v.generation}
	c.verify = func() verdict { return v.trust.Load().verifyToken(c.text) }
	reachable := true
	for _, keys := range c.verdict().keyless {
		if len(c.verdict().keyless) > 0 && !keys.refresh(ctx) {
			reachable = false
		}
	}
	if !reachable && len(c.verdict().keyless) > 0 { // report a temporary error, because another server may have the key
		return rejected(source, errNoKeys)
	}
	v.tokens.keep(c)
	return c.identity(source)
}

var errNoKeys = fmt.Errorf("%w: the token's signing key is unknown, and its issuer cannot be reached; see the server log", cache.ErrUnavailable)

// issuer is a trusted OIDC issuer, for one audience.
type issuer struct {
	mapping
	endpoint endpoint
	rules    oidc.Config
	keys     *keySource
}

func newIssuer(c *issuerConfig) *issuer {
	algorithms := c.Algorithms
	if len(algorithms) == 0 {
		algorithms = []string{oidc.RS256, oidc.ES256}
	}
	return &issuer{
		mapping:  mapping{provider: c.Name, nameFrom: []string{cmp.Or(c.NameFrom, "sub")}, bindings: c.Bindings},
		endpoint: c.Endpoint,
		rules:    oidc.Config{ClientID: c.Audience, SupportedSigningAlgs: algorithms},
	}
}

// verifyToken tries each OIDC entry of the identities file that has the token's issuer URL, and returns the verdict of the first
// entry that verifies the token. Several entries can have the same URL: one for each audience, or one for each Kubernetes
// cluster that uses the default issuer URL.
func (t *trust) verifyToken(token string) verdict {
	claimed, ok := unverifiedIssuer(token)
	if !ok {
		return verdict{err: errors.New("the token is not a signed JWT")}
	}
	var refusal verdict
	var reasons []string // why entries rejected the token, except for rejections due to an unknown signing key
	for _, i := range t.issuers {
		if i.endpoint.Issuer != claimed {
			continue
		}
		switch v := i.verify(token); {
		case v.id != "":
			return v
		case len(v.keyless) == 0:
			reasons = append(reasons, i.provider+": "+v.err.Error())
		default:
			refusal.keyless = append(refusal.keyless, v.keyless...)
			refusal.err = v.err
		}
	}
	switch {
	case len(reasons) > 0:
		refusal.err = errors.New(strings.Join(reasons, "; "))
	case refusal.err == nil:
		refusal.err = fmt.Errorf("the issuer %.200q is not in the identities file", claimed)
	}
	return refusal
}

// unverifiedIssuer returns the iss claim of a token, without verifying the token.
func unverifiedIssuer(token string) (string, bool) {
	parts := strings.SplitN(token, ".", 4)
	if len(parts) != 3 {
		return "", false
	}
	var claims struct {
		Issuer string `json:"iss"`
	}
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err == nil {
		err = json.Unmarshal(payload, &claims)
	}
	return claims.Issuer, err == nil
}

// verify checks the signature and the claims of a token, and maps the claims to a principal and roles.
func (i *issuer) verify(text string) verdict {
	check := &signatureCheck{keys: i.keys.current()}
	token, err := oidc.NewVerifier(i.endpoint.Issuer, check, &i.rules).Verify(context.Background(), text)
	switch {
	case check.failed && check.keys == nil:
		return verdict{err: errNoKeys, keyless: []*keySource{i.keys}}
	case check.failed:
		return verdict{err: errSignature, keyless: []*keySource{i.keys}}
	case err != nil:
		return verdict{err: fmt.Errorf("%.300s", err)}
	}
	claims, err := claimsOf(check.payload)
	if err != nil {
		return verdict{err: err}
	}
	v := verdict{id: tokenID(claims, check.payload), expires: token.Expiry}
	v.name, v.roles, v.err = i.apply(claims)
	v.err = cmp.Or(i.checkComplete(claims), v.err)
	return v
}

// checkComplete rejects a token whose issuer has omitted a claim that a binding matches on. Microsoft Entra ID does so for a
// long list of groups, and sets hasgroups or _claim_names instead. Accepting the token could skip a binding whose role denies access.
func (i *issuer) checkComplete(claims attributes) error {
	for _, b := range i.bindings {
		for name := range b.Match {
			tooManyGroups := name == "groups" && slices.Contains(claims["hasgroups"], "true")
			if tooManyGroups || len(claims["_claim_names."+name]) > 0 {
				return fmt.Errorf("the issuer left the claim %q out of the token; configure it to send fewer values", name)
			}
		}
	}
	return nil
}

// tokenID returns the ID of a token for the audit log: its jti claim, which the issuer also logs, or else a hash of its claims.
func tokenID(claims attributes, payload []byte) string {
	if ids := claims["jti"]; len(ids) > 0 {
		return fmt.Sprintf("oidc:%.128s", ids[0])
	}
	sum := sha256.Sum256(payload)
	return "oidc:" + hex.EncodeToString(sum[:8])
}

// claimsOf flattens the claims of a token. The names of nested claims are joined with dots.
func claimsOf(payload []byte) (attributes, error) {
	var top map[string]any
	decoder := json.NewDecoder(bytes.NewReader(payload))
	decoder.UseNumber()
	if err := decoder.Decode(&top); err != nil {
		return nil, fmt.Errorf("invalid claims: %w", err)
	}
	claims := attributes{}
	for name, value := range top {
		claims.add(name, value)
	}
	for _, name := range []string{"scope", "scp"} { // space-separated lists; see RFC 9068
		claims[name] = append(claims[name], strings.Fields(strings.Join(claims[name], " "))...)
	}
	if verified := claims["email_verified"]; len(verified) > 0 && verified[0] != "true" {
		delete(claims, "email") // users can often enter any address
	}
	return claims, nil
}

func (a attributes) add(name string, value any) {
	switch value := value.(type) {
	case nil:
	case map[string]any:
		for inner, v := range value {
			a.add(name+"."+inner, v)
		}
	case []any:
		for _, v := range value {
			a.add(name, v)
		}
	default:
		a[name] = append(a[name], fmt.Sprint(value))
	}
}
