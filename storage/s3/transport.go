package s3

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/distributedcache/cache/internal/base"
)

// attemptTimeout limits one request, including its response. An object of 8 MiB needs 70 KiB/s to finish in time.
const attemptTimeout = 2 * time.Minute

func newTransport(caFile string) (*http.Transport, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12}
	if caFile != "" {
		pem, err := os.ReadFile(caFile)
		if err != nil {
			return nil, fmt.Errorf("read the S3 CA file: %w", err)
		}
		pem = bytes.ReplaceAll(pem, []byte("\uFEFF"), nil) // a byte order mark hides the certificate that follows it
		if config.RootCAs = x509.NewCertPool(); !config.RootCAs.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("%w: the S3 CA file %s has no PEM certificate", base.ErrInvalid, caFile)
		}
	}
	return &http.Transport{
		Proxy:                 http.ProxyFromEnvironment,
		DialContext:           (&net.Dialer{Timeout: 10 * time.Second}).DialContext,
		TLSClientConfig:       config,
		TLSHandshakeTimeout:   10 * time.Second,
		ResponseHeaderTimeout: 30 * time.Second,
		IdleConnTimeout:       time.Minute,
		MaxIdleConnsPerHost:   64,   // a restore fetches in parallel
		DisableCompression:    true, // objects must arrive as they are stored
	}, nil
}

// bufferingTransport reads each response completely, within attemptTimeout. The SDK then retries a stalled or truncated response in the
// same way as a request that got no response.
type bufferingTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (w bufferingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	ctx, cancel := context.WithTimeout(r.Context(), attemptTimeout)
	defer cancel()
	response, err := w.next.RoundTrip(r.WithContext(ctx))
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	var body bytes.Buffer
	if response.ContentLength <= maxObjectBytes { // otherwise Get rejects it by its header
		body.Grow(int(response.ContentLength) + bytes.MinRead)
		if _, err := body.ReadFrom(io.LimitReader(response.Body, maxObjectBytes+1)); err != nil {
			return nil, err
		}
	}
	response.Body = io.NopCloser(&body)
	return response, nil
}
