package client

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/programs/common/proxied"
)

// DefaultTimeout is the time limit for a call whose context has no deadline.
const DefaultTimeout = 30 * time.Second

// Options configures a [Client]. The zero value connects without TLS or authentication.
type Options struct {
	// Token is sent with every call. Surrounding white space is ignored. Open rejects a token for a non-loopback server
	// without TLS, because it would cross the network unencrypted.
	Token string
	// TokenFrom supplies the token instead of Token. See [TokenFile]. It is called before the first request, and again, at
	// most once per second, when a server rejects the token. Concurrent calls share one invocation, which runs on its own
	// goroutine with a context that has no values and expires after Timeout.
	TokenFrom func(ctx context.Context) (string, error)
	// TLS configures connections to the servers, typically with their CA. If it is set, addresses without a scheme use https.
	// It may have a client certificate instead of a token. GetClientCertificate is called again when a server rejects that.
	TLS *tls.Config
	// Timeout limits calls whose context has no deadline. The default is [DefaultTimeout].
	Timeout time.Duration
	// Proxied declares that an HTTP proxy is in front of the servers. A proxy may resend a write after losing the response, so
	// a write that no server can serve then fails with [ErrIndeterminate]. The client detects proxies that add a Server or Via
	// header. Set this for those that do not, such as HAProxy.
	Proxied bool
	// StandbyReads accepts reads from a standby, which may be out of date. A call that all servers refuse with [ErrStandby]
	// then fails at once. By default, every call goes to the primary site, and waits for a promotion if there is none.
	StandbyReads bool
	// Drill sends the calls to a site that was promoted for a drill. Any other site refuses them with [ErrInvalid].
	Drill bool
	// WrapTransport, if set, is called once to wrap the client's transport, for example for tracing. The wrapper sees every
	// attempt of a call, including its token and the values of its context, and the health checks of slow calls. It must send
	// each request through next, at most once, with the request's context or one derived from it.
	WrapTransport func(next http.RoundTripper) http.RoundTripper
}

// Client sends requests to the servers of one cluster, or of a primary and its standby. It is safe for concurrent use.
type Client struct {
	servers []string // scheme://host:port, and the path of a proxy
	options Options
	tokens  *tokens
	places  places
	health  healthChecks
	http    *http.Client
	network *http.Transport // of http, without the wrapper
}

// Open returns a client for the given servers. An address is host:port, a URL such as "https://cache.example:8443", or the URL
// of a proxy with a path, such as "https://gateway.example/cache". Open does not connect. Call [Client.Close] when done.
func Open(servers []string, o Options) (*Client, error) {
	if len(servers) == 0 {
		return nil, invalid("no servers given; specify at least one, such as \"node1:8080\"")
	}
	if o.Timeout < 0 {
		return nil, invalid("Timeout is %v; it must be positive, or 0 for the default of %v", o.Timeout, DefaultTimeout)
	}
	if o.Timeout == 0 {
		o.Timeout = DefaultTimeout
	}
	tokens, err := newTokens(&o)
	if err != nil {
		return nil, err
	}
	c := &Client{options: o, tokens: tokens}
	for _, s := range servers {
		base, err := o.base(s)
		if err != nil {
			return nil, err
		}
		c.servers = append(c.servers, base)
	}
	c.places.servers = make([]serverState, len(c.servers))
	c.health.turn = make(chan struct{}, 1)
	c.network = &http.Transport{
		Proxy:               http.ProxyFromEnvironment,
		DialContext:         (&net.Dialer{Timeout: dialTimeout, KeepAliveConfig: keepAlive()}).DialContext,
		TLSClientConfig:     o.TLS.Clone(),
		TLSHandshakeTimeout: dialTimeout,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     time.Minute,
		ForceAttemptHTTP2:   false,
		DisableCompression:  true,
	}
	c.http = &http.Client{Transport: c.network, CheckRedirect: stay}
	if o.WrapTransport != nil {
		c.http.Transport = o.WrapTransport(contextRequired{c.network})
		if c.http.Transport == nil {
			return nil, invalid("WrapTransport returned nil")
		}
	}
	return c, nil
}

// dialTimeout bounds the way to one server, so that there is time for another.
const dialTimeout = 2 * time.Second

// stay follows no redirection: the token would be sent to its target.
func stay(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }

// base returns the address of a server with its scheme, if it is one that may be used.
func (o *Options) base(server string) (string, error) {
	text := server
	bare := !strings.Contains(text, "://")
	if bare {
		scheme := "http://"
		if o.TLS != nil {
			scheme = "https://"
		}
		text = scheme + text
	}
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || bare && u.Port() == "" || u.RawQuery != "" || u.User != nil {
		return "", invalid("server %q: expected host:port, such as \"node1:8080\"", server)
	}
	prefix, ok := proxied.Prefix(u, server)
	if !ok {
		return "", invalid("server %q: expected host:port, or the URL of a proxy without /api or /ui", server)
	}
	if (o.Token != "" || o.TokenFrom != nil) && u.Scheme == "http" && !loopback(u.Hostname()) {
		return "", invalid("refusing to send the token to %s unencrypted; use https, and set Options.TLS if you have a private CA", server)
	}
	return u.Scheme + "://" + u.Host + prefix, nil
}

func loopback(host string) bool {
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}

// Close closes idle connections. It does not interrupt calls in progress.
func (c *Client) Close() { c.network.CloseIdleConnections() }

func invalid(format string, args ...any) error {
	return &Error{Shard: -1, Outcome: OutcomeNotApplied, Err: fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))}
}

// bound returns ctx, with a deadline if it has none.
func (c *Client) bound(ctx context.Context) (context.Context, context.CancelFunc) {
	if _, has := ctx.Deadline(); has {
		return ctx, func() {}
	}
	return context.WithTimeout(ctx, c.options.Timeout)
}
