package client

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/distributedcache/cache"
)

// TokenFile returns a function for [Options].TokenFrom that reads the token from a file, such as a mounted secret. Replace the
// file before its token ends: the client reads it again once a server refuses the one that it has.
func TokenFile(path string) func(context.Context) (string, error) {
	return func(context.Context) (string, error) {
		text, err := os.ReadFile(path)
		return strings.TrimPrefix(string(text), "\ufeff"), err // some editors and shells begin files with it
	}
}

// tokenPause is the least time between two refusals for which TokenFrom is called: callers whose token is refused ask for another all the time.
const tokenPause = time.Second

// tokens has the token that is sent, and where the next comes from.
type tokens struct {
	from func(context.Context) (string, error) // nil: it never changes
	turn chan struct{}                         // has an element while a caller uses the rest
	now  string
	at   time.Time // when from was last called because of a refusal
}

func newTokens(o *Options) (*tokens, error) {
	t := &tokens{from: o.TokenFrom, turn: make(chan struct{}, 1)}
	if o.Token != "" && o.TokenFrom != nil {
		return nil, invalid("there are a Token and a TokenFrom; leave out one of them")
	}
	var err error
	t.now, err = checkToken(o.Token)
	return t, err
}

func checkToken(text string) (string, error) {
	token := strings.TrimSpace(text)
	if strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", invalid("the Token has characters that no token has")
	}
	return token, nil
}

// get returns the token to send. refused is the one that a server has refused, "" at first; if there is no other, get returns
// that one again.
func (t *tokens) get(ctx context.Context, refused string) (string, error) {
	if t.from == nil {
		return t.now, nil
	}
	select {
	case t.turn <- struct{}{}:
		defer func() { <-t.turn }()
	case <-ctx.Done():
		return "", fmt.Errorf("%w: waiting for a token: %w", cache.ErrUnavailable, ctx.Err())
	}
	if t.now != refused || t.now != "" && time.Since(t.at) < tokenPause {
		return t.now, nil
	}
	text, err := t.from(ctx)
	if err == nil {
		text, err = checkToken(text)
	}
	if err == nil && text == "" {
		err = errors.New("it is empty")
	}
	if err != nil {
		return "", fmt.Errorf("%w: the token cannot be had: %w", cache.ErrUnauthenticated, err)
	}
	if t.now = text; refused != "" {
		t.at = time.Now()
	}
	return t.now, nil
}

// RenewToken has the token of the client live for ttl from now on, or for the default of the server if that is 0, and returns
// when it ends. The roles of the token must allow renew. A token ends at the latest 90 days after it was made. A call that
// gets no answer may have renewed the token whatever its Outcome says; repeating it does no harm.
func (c *Client) RenewToken(ctx context.Context, ttl time.Duration) (expires time.Time, err error) {
	q := &request{op: "renewtoken", method: "POST", path: "/api/auth/token"}
	if ttl != 0 {
		q.path += "?ttl=" + ttl.String()
	}
	renewed, err := receive[struct{ Expires time.Time }](ctx, c, q)
	return renewed.Expires, err
}
