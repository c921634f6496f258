package server

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base/keytext"
)

// explainPlainHTTP wraps the listener of a TLS port, so that a plain HTTP request gets a response with the text that advise
// returns. The fixed response of net/http does not tell the user what to do. local is true for a client on this machine.
func explainPlainHTTP(l net.Listener, advise func(r *http.Request, local bool) string) net.Listener {
	return &plainHTTPListener{l, advise}
}

type plainHTTPListener struct {
	net.Listener
	advise func(r *http.Request, local bool) string
}

// Accept implements net.Listener.
func (l *plainHTTPListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &plainHTTPConn{Conn: conn, advise: l.advise}, nil
}

type plainHTTPConn struct {
	net.Conn
	advise  func(r *http.Request, local bool) string
	checked bool // the first byte has been read
}

var errPlainHTTP = errors.New("client sent an HTTP request to an HTTPS server")

// lingerTimeout bounds the time for which the rest of a request is drained after the response. Closing a connection with
// unread input resets it, and the client could then lose the response.
const lingerTimeout = 500 * time.Millisecond

// Read detects plain HTTP by the first byte: a TLS record starts with a control character, and an HTTP method with a capital
// letter. The deadline of the TLS handshake also bounds the response to such a request.
func (c *plainHTTPConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.checked || n == 0 {
		return n, err
	}
	c.checked = true
	if p[0] < 'A' || p[0] > 'Z' {
		return n, err
	}
	input := io.LimitReader(io.MultiReader(bytes.NewReader(p[:n]), c.Conn), maxHeaderBytes)
	request, err := http.ReadRequest(bufio.NewReader(input))
	if err != nil {
		return 0, fmt.Errorf("neither TLS nor HTTP: %w", err)
	}
	peer, _ := c.RemoteAddr().(*net.TCPAddr)
	forwarded := len(request.Header["X-Forwarded-For"])+len(request.Header["Forwarded"]) > 0
	local := peer != nil && peer.IP.IsLoopback() && !forwarded
	// Released versions of the clients match the first sentence, so it must not change.
	body := "Client sent an HTTP request to an HTTPS server.\n" + c.advise(request, local)
	_, _ = fmt.Fprintf(c.Conn, "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nX-Content-Type-Options: nosniff\r\n"+
		"Content-Length: %d\r\n\r\n%s", len(body), body)
	_ = c.SetReadDeadline(time.Now().Add(lingerTimeout))
	_, _ = io.Copy(io.Discard, input)
	return 0, errPlainHTTP
}

// plainURL matches a host and path that a shell takes literally, so that a crafted link cannot put a command into the advice.
var plainURL = regexp.MustCompile(`^[\w.:-]+(/[\w.:/%-]*)$`)

// tlsAdvice returns the advise function for explainPlainHTTP, which shows how to connect with TLS. needsToken says whether the
// port requires a token. The real paths of the CA and token files are revealed only to a client on this machine.
func (s *server) tlsAdvice(needsToken bool) func(r *http.Request, local bool) string {
	return func(r *http.Request, local bool) string {
		ca, token := "ca.pem", "admin.token"
		if local {
			ca, token = shellPath(s.apiCA(), ca), shellPath(s.tokenFile(), token)
		}
		url := r.Host + r.URL.EscapedPath()
		if !plainURL.MatchString(url) {
			url = "HOST:PORT/PATH"
		}
		curl, variables := []string{"curl", "--cacert", ca}, "CACHE_CA_FILE="+ca
		if needsToken {
			curl = append(curl, "--oauth2-bearer", `"$(cat `+token+`)"`)
			variables += " CACHE_TOKEN_FILE=" + token
		}
		return fmt.Sprintf("Use https, with the certificate of the CA that signed the server's:\n  %s https://%s\nFor the C++ client:\n  export %s\n",
			strings.Join(curl, " "), url, variables)
	}
}

// apiCA returns the path of ca.pem next to the API certificate, where cachectl certs and cachectl init write the CA. It returns
// "" if that file does not exist.
func (c *config) apiCA() string {
	if dir := filepath.Dir(c.apiCert); exists(dir, "ca.pem") {
		return filepath.Join(dir, "ca.pem")
	}
	return ""
}

// shellPath returns path as an absolute path, quoted for a shell. It returns placeholder if path is empty or cannot be resolved.
func shellPath(path, placeholder string) string {
	absolute, err := filepath.Abs(path)
	if path == "" || err != nil {
		return placeholder
	}
	return keytext.Quote(absolute)
}
