package cachectl

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/internal/programs/common/flagvalue"
	"github.com/distributedcache/cache/internal/programs/common/httperr"
	"github.com/distributedcache/cache/internal/programs/common/proxied"
)

// connection is how the requests of a command get to one of the servers.
type connection struct {
	servers []string // scheme://host:port, and the path of a proxy; the first that answers is asked
	token   string
	tls     *tls.Config
	http    *http.Client  // nil until connect has found a server
	limit   time.Duration // of each request
}

// dialTimeout bounds the way to one server, so that there is time for another.
const dialTimeout = 3 * time.Second

// connect finds out, once, how the servers are reached, and which one answers.
func (c *call) connect(ctx context.Context) (err error) {
	if c.http != nil {
		return nil
	}
	c.connection = connection{limit: c.timeout}
	if c.command.longRunning && !c.given["timeout"] {
		c.limit = math.MaxInt64
	}
	if c.token, err = c.readToken(); err != nil {
		return err
	}
	if c.tls, err = c.readCA(); err != nil {
		return err
	}
	if err := c.addClientCertificate(); err != nil {
		return err
	}
	for _, s := range flagvalue.List(c.server) {
		base, err := c.base(s)
		if err != nil {
			return err
		}
		c.servers = append(c.servers, base)
	}
	c.http = &http.Client{
		Transport: &http.Transport{
			DisableKeepAlives: true, // a command makes a few requests and ends
			Proxy:             http.ProxyFromEnvironment, TLSClientConfig: c.tls, TLSHandshakeTimeout: dialTimeout,
			DialContext: (&net.Dialer{Timeout: dialTimeout}).DialContext,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // it would take the token along
	}
	if err = c.choose(ctx); err != nil {
		c.http = nil
	}
	return err
}

// at returns the same call to a single server.
func (c *call) at(server string) *call {
	one := *c
	one.server, one.connection = server, connection{}
	return &one
}

// base returns the address of a server with its scheme. Without one it is https if a CA is known.
func (c *call) base(server string) (string, error) {
	scheme := "http://"
	if strings.Contains(server, "://") {
		scheme = ""
	} else if c.tls != nil {
		scheme = "https://"
	}
	u, err := url.Parse(scheme + server)
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" {
		return "", usagef("--server %q: expected host:port, such as node1:8080 or [fd00::1]:8080", server)
	}
	prefix, ok := proxied.Prefix(u, server)
	if !ok {
		return "", usagef("--server %q: expected host:port, or the URL of a proxy without /api or /ui", server)
	}
	if u.Port() == "" {
		u.Host = net.JoinHostPort(u.Hostname(), "8080")
	}
	if ip := net.ParseIP(u.Hostname()); c.token != "" && u.Scheme == "http" && u.Hostname() != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return "", usagef("refusing to send the token to %s unencrypted; use https://, or pass the servers' CA with --ca", server)
	}
	return u.Scheme + "://" + u.Host + prefix, nil
}

// choose puts the first server that answers in front. If none does, the error says why not the first.
func (c *call) choose(ctx context.Context) error {
	var first error
	for i, server := range c.servers {
		err := c.ping(ctx, server)
		if err == nil {
			c.servers[0], c.servers[i] = c.servers[i], c.servers[0]
			return nil
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// ping asks whether there is a server. A stranger gets no token.
func (c *call) ping(ctx context.Context, server string) error {
	ctx, cancel := context.WithTimeout(ctx, min(c.timeout, 2*dialTimeout))
	defer cancel()
	resp, err := c.send(ctx, server, "", http.MethodGet, "/healthz", nil)
	if err != nil {
		return err
	}
	body, err := read(server, resp)
	if err != nil || json.Valid(body) {
		return err
	}
	return c.withProxy(resp.Request, notCacheServer(server, resp, string(body)))
}

// withProxy adds to the failure of a request that the request went to a proxy of the environment, if so.
func (c *call) withProxy(r *http.Request, err error) error {
	if f, ok := errors.AsType[*failure](err); ok {
		f.Message += proxied.Note(c.http.Transport, r)
	}
	return err
}

// send sends a request to a server, and returns its answer, whatever that is. The body has to be closed.
func (c *call) send(ctx context.Context, server, token, method, path string, in any) (*http.Response, error) {
	var body []byte
	if in != nil {
		var err error
		if body, err = json.Marshal(in); err != nil {
			return nil, err
		}
	}
	r, err := http.NewRequestWithContext(ctx, method, server+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	r.Header.Set("Content-Type", "application/json")
	if c.drill {
		r.Header.Set(httperr.RequireHeader, string(cache.SiteDrill))
	}
	if token != "" {
		r.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := c.http.Do(r)
	if err != nil {
		return nil, c.withProxy(r, explain(server, err))
	}
	return resp, nil
}

// maxAnswer is more than a server sends.
const maxAnswer = 256 << 20

// read reads the body of an answer and closes it.
func read(server string, resp *http.Response) ([]byte, error) {
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswer))
	if err != nil {
		return nil, explain(server, err)
	}
	return body, nil
}

// open sends a request; the body of the answer has to be closed. A refusal is an error, but for one
// with a status that is also fine.
func (c *call) open(ctx context.Context, method, path string, in any, also ...int) (*http.Response, error) {
	server := c.servers[0]
	var sent atomic.Bool
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	resp, err := c.send(traced, server, c.token, method, path, in)
	if err != nil && sent.Load() {
		return nil, unanswered(method, path, err)
	}
	if err == nil && resp.StatusCode == http.StatusOK && !reads(method, path) {
		c.changed.Store(true)
		surviveBrokenPipe()
	}
	if err != nil || resp.StatusCode == http.StatusOK || slices.Contains(also, resp.StatusCode) {
		return resp, err
	}
	text, err := read(server, resp)
	if err != nil {
		return nil, unanswered(method, path, err)
	}
	refused := refusal(server, resp, text)
	f := describe(refused)
	gateway := resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusGatewayTimeout
	if gateway && f.Outcome == "" && f.Code != "indeterminate" && f.Code != "webhook_failed" { // some proxies answer in JSON
		return nil, unanswered(method, path, failed("proxy", nil, "%s returned HTTP %d: %s", server, resp.StatusCode, proxied.Cause(resp)))
	}
	if f.Code == "no_cache" && resp.StatusCode >= http.StatusInternalServerError { // the proxy may have passed the request on
		return nil, unanswered(method, path, refused)
	}
	return nil, c.withHealth(ctx, refused)
}

// withHealth explains the refusal of a server that is cut off by what it says about itself at /readyz, which needs no token. Without
// a majority that is the nodes that are down, and the refusal only follows from it.
func (c *call) withHealth(ctx context.Context, refused error) error {
	f, ok := errors.AsType[*failure](refused)
	if !ok || f.Code != "unavailable" {
		return refused
	}
	var health cache.Health
	got, err := c.do(ctx, http.MethodGet, "/readyz?standby=ok", nil, http.StatusServiceUnavailable)
	if err != nil || decode(got, &health) != nil || len(health.Problems) == 0 {
		return refused // which says more than a second error
	}
	if health.Writes {
		f.Message += "; the server reports: " + health.Problems[0]
		return refused
	}
	f.Message = health.Problems[0] + "\nrun cachectl doctor for advice, or see \"Quorum loss\" in docs/disaster-recovery.md"
	return refused
}

// withCause puts the reason why the servers have no majority before the error of a read or a write, which has run into
// its time-out. The outcome of the write stays in the message.
func (c *call) withCause(ctx context.Context, err error) error {
	unexplained := errors.Is(err, cache.ErrUnavailable) && !errors.Is(err, cache.ErrStandby)
	if !unexplained && !errors.Is(err, cache.ErrIndeterminate) {
		return err
	}
	cause := &failure{Code: "unavailable"}
	if _ = c.withHealth(ctx, cause); cause.Message == "" {
		return err
	}
	if errors.Is(err, cache.ErrIndeterminate) {
		cause.Message += "\n" + err.Error()
	}
	return failed(describe(err).Code, err, "%s", strings.TrimPrefix(cause.Message, "; "))
}

// do sends a request to the server that answers, and reads its answer.
func (c *call) do(ctx context.Context, method, path string, in any, also ...int) (json.RawMessage, error) {
	if err := c.connect(ctx); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, c.limit)
	defer cancel()
	resp, err := c.open(ctx, method, path, in, also...)
	if err != nil {
		return nil, err
	}
	body, err := read(c.servers[0], resp)
	return body, unanswered(method, path, err)
}

// get reads JSON into out.
func (c *call) get(ctx context.Context, path string, out any) error {
	body, err := c.do(ctx, http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	return decode(body, out)
}

// ask is do for an answer that has a T. It also returns the answer as it was sent.
func ask[T any](ctx context.Context, c *call, method, path string, in any, also ...int) (out T, body json.RawMessage, err error) {
	if body, err = c.do(ctx, method, path, in, also...); err == nil {
		err = decode(body, &out)
	}
	return out, body, err
}

// work is ask for a request that may take long: the terminal shows its purpose meanwhile.
func work[T any](ctx context.Context, c *call, what, method, path string, in any) (T, json.RawMessage, error) {
	defer c.working(what)()
	return ask[T](ctx, c, method, path, in)
}

func decode(body json.RawMessage, out any) error {
	if err := json.Unmarshal(body, out); err != nil {
		return fmt.Errorf("cannot parse the server's response (version mismatch?): %w", err)
	}
	return nil
}

// readToken returns the token, "" if there is none.
func (c *call) readToken() (string, error) {
	file, named := c.tokenFile, c.tokenFile != ""
	if !named && c.clientCert != "" { // a token would take precedence
		return "", nil
	}
	if !named {
		file = filepath.Join("data", "admin.token")
	}
	if strings.HasPrefix(file, "dc1_") || strings.HasPrefix(file, "eyJ") { // as our tokens and JWTs do
		return "", usagef("--token-file takes the path of a file, not the token itself, which other users could see in the process list")
	}
	text, err := os.ReadFile(file)
	if !named && (errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission)) {
		return "", nil
	}
	if errors.Is(err, fs.ErrNotExist) && filepath.Base(file) == "admin.token" {
		return "", fmt.Errorf("reading the token: %w; a server with --auth writes this file once it has started, so check its log if the file does not appear", err)
	}
	if err != nil {
		return "", fmt.Errorf("reading the token: %w", err)
	}
	token := strings.TrimSpace(strings.TrimPrefix(string(text), "\ufeff")) // some editors and shells begin files with it
	if token == "" || strings.ContainsFunc(token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "", usagef("%s contains no token: expected a UTF-8 file with a single word, such as admin.token or the output of cachectl token", file)
	}
	return token, nil
}

// readCA returns the TLS with the CA of the servers, nil if none is known.
func (c *call) readCA() (*tls.Config, error) {
	file, named := c.ca, c.ca != ""
	if !named {
		file = filepath.Join("certs", "ca.pem")
	}
	text, err := os.ReadFile(file)
	if !named && (err != nil || !strings.Contains(c.server, "https://") && c.clientCert == "") {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the CA certificate: %w", err)
	}
	pool, err := x509.SystemCertPool()
	if err != nil {
		pool = x509.NewCertPool()
	}
	if !pool.AppendCertsFromPEM(text) {
		return nil, usagef("--ca %s contains no PEM certificate", file)
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: pool}, nil
}
