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

// A token is "dc1_", 16 hexadecimal digits that name it, "_", and 32 random bytes in
// base64url.
const (
	tokenPrefix = "dc1_"
	idDigits    = 16
	secretBytes = 32
	tokenBytes  = len(tokenPrefix) + idDigits + 1 + 43
)

// record is a token as it is kept.
type record struct {
	Token
	hash    [sha256.Size]byte // of the whole token
	written time.Time         // by the version of its item
	grant   func() *Grant     // compiled at its first use: sessions wait while a policy is built
}

// newToken returns a new token and its id.
func newToken() (secret, id string) {
	buf := make([]byte, idDigits/2+secretBytes)
	_, _ = rand.Read(buf) // it ends the process rather than fail
	id = hex.EncodeToString(buf[:idDigits/2])
	return tokenPrefix + id + "_" + base64.RawURLEncoding.EncodeToString(buf[idDigits/2:]), id
}

// TokenID returns the id that a secret names, whether there is such a token or not; "" if it has none.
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

// WithoutSecret returns the id of a token that was given in the place of its id, also in part; any other text as it is.
func WithoutSecret(id string) string {
	rest, found := strings.CutPrefix(strings.TrimSpace(id), tokenPrefix)
	if !found {
		return id
	}
	return rest[:min(len(rest), idDigits)]
}

// Verify returns the token that a caller has sent, if there is such a one that has not
// expired. The caller does not learn why another one is refused, from the answer or from the
// time that it takes.
func (p *Policy) Verify(secret string, now time.Time) (Token, bool) {
	var known *record
	if len(secret) == tokenBytes && strings.HasPrefix(secret, tokenPrefix) {
		known = p.tokens[secret[len(tokenPrefix):len(tokenPrefix)+idDigits]]
	}
	var want [sha256.Size]byte // no token has this hash
	if known != nil {
		want = known.hash
	}
	var buf [tokenBytes]byte // spares the heap what has the right length
	have := sha256.Sum256(append(buf[:0], secret...))
	if subtle.ConstantTimeCompare(have[:], want[:]) != 1 || known == nil || !now.Before(known.Expires) {
		return Token{}, false
	}
	return known.Token, true
}

// Holder returns what a token allows that was verified before, under this Policy or an
// older one, and until when; no Grant if it has been revoked.
func (p *Policy) Holder(t *Token) (g *Grant, expires time.Time) {
	known := p.tokens[t.ID]
	if known == nil || !known.Created.Equal(t.Created) {
		return nil, time.Time{}
	}
	return known.grant(), known.Expires
}

// Life returns the time from the last renewal of a token, or from its creation, to its end.
func (p *Policy) Life(t *Token) time.Duration {
	if known := p.tokens[t.ID]; known != nil && known.written.After(t.Created) && known.written.Before(t.Expires) {
		return t.Expires.Sub(known.written)
	}
	return t.Expires.Sub(t.Created)
}

// plain reports whether text can stand in a log as it is.
func plain(s string) bool {
	return utf8.ValidString(s) && !strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) })
}
