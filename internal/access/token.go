package access

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// The secret of a token is "dc1_", the token's ID of 16 hexadecimal digits, "_", and 32 random bytes in base64url (43 characters).
const (
	tokenPrefix = "dc1_"
	idDigits    = 16
	secretBytes = 32
	tokenBytes  = len(tokenPrefix) + idDigits + 1 + 43
)

// tokenRecord is a token as a Policy stores it.
type tokenRecord struct {
	Token
	hash    [sha256.Size]byte // of the whole secret, including the prefix and the ID
	written time.Time         // when the record was last written, according to the version of its item
	grant   func() *Grant     // compiled on first use, because sessions wait while a Policy is built
}

// newToken returns the secret and the ID of a new token.
func newToken() (secret, id string) {
	buf := make([]byte, idDigits/2+secretBytes)
	_, _ = rand.Read(buf) // never returns an error
	id = hex.EncodeToString(buf[:idDigits/2])
	return tokenPrefix + id + "_" + base64.RawURLEncoding.EncodeToString(buf[idDigits/2:]), id
}

// TokenID returns the ID within a secret, whether or not such a token exists. It returns "" if the secret is malformed.
func TokenID(secret string) string {
	if len(secret) != tokenBytes || !strings.HasPrefix(secret, tokenPrefix) {
		return ""
	}
	id := secret[len(tokenPrefix) : len(tokenPrefix)+idDigits]
	if strings.Trim(id, "0123456789abcdef") != "" {
		return ""
	}
	return id
}

// WithoutSecret makes a token ID from a user safe to log. If the user passed the secret, or the beginning of it, by mistake,
// WithoutSecret returns only the ID within. It returns any other text unchanged.
func WithoutSecret(id string) string {
	rest, found := strings.CutPrefix(strings.TrimSpace(id), tokenPrefix)
	if !found {
		return id
	}
	return rest[:min(len(rest), idDigits)]
}

// Verify returns the token with the given secret, if it exists and has not expired. Neither the result nor the time taken reveals why
// a secret is rejected.
func (p *Policy) Verify(secret string, now time.Time) (Token, bool) {
	var known *tokenRecord
	if len(secret) == tokenBytes && strings.HasPrefix(secret, tokenPrefix) {
		known = p.tokens[secret[len(tokenPrefix):len(tokenPrefix)+idDigits]]
	}
	var want [sha256.Size]byte // stays zero for an unknown ID, which matches no hash
	if known != nil {
		want = known.hash
	}
	var buf [tokenBytes]byte // avoids an allocation for a secret of the valid length
	have := sha256.Sum256(append(buf[:0], secret...))
	if subtle.ConstantTimeCompare(have[:], want[:]) != 1 || known == nil || !now.Before(known.Expires) {
		return Token{}, false
	}
	return known.Token, true
}

// GrantOfToken returns the current Grant and expiry time of a token that was verified earlier, under this Policy or an older one. g is nil
// if the token has been revoked.
func (p *Policy) GrantOfToken(t *Token) (g *Grant, expires time.Time) {
	known := p.tokens[t.ID]
	if known == nil || !known.Created.Equal(t.Created) {
		return nil, time.Time{}
	}
	return known.grant(), known.Expires
}

// Lifetime returns the time from the last renewal of a token, or from its creation, to its expiry.
func (p *Policy) Lifetime(t *Token) time.Duration {
	if known := p.tokens[t.ID]; known != nil && known.written.After(t.Created) && known.written.Before(t.Expires) {
		return t.Expires.Sub(known.written)
	}
	return t.Expires.Sub(t.Created)
}

// isPrintable reports whether s is valid UTF-8 with only printable characters, and so is safe to log.
func isPrintable(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}
