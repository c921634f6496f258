package s3

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/distributedcache/cache/internal/base"
)

const maxObjectBytes = base.MaxObjectBytes

// Store is an object store under a prefix of a bucket. It is safe for concurrent use. Each call retries throttling, server
// errors and broken connections up to ten times.
type Store struct {
	client      *minio.Core
	transport   *http.Transport
	credentials *credentialChain
	stop        context.CancelFunc
	bucket      string
	prefix      string // empty, or ends with a slash
	encryption  encryption
	createOnly  atomic.Bool // the bucket demands If-None-Match
}

// New returns a store. It does not contact the service, so a wrong bucket or wrong credentials fail the first call.
func New(c Config) (*Store, error) {
	if err := c.Validate(); err != nil {
		return nil, err
	}
	endpoint, _ := c.endpoint() // Validate has checked it
	transport, err := newTransport(cmp.Or(c.CAFile, os.Getenv("AWS_CA_BUNDLE")))
	if err != nil {
		return nil, err
	}
	s := &Store{transport: transport, bucket: c.Bucket, prefix: strings.TrimPrefix(strings.Trim(c.Prefix, "/")+"/", "/")}
	s.credentials = &credentialChain{client: &http.Client{Transport: transport}, static: credentials.Value{
		AccessKeyID: c.AccessKeyID, SecretAccessKey: c.SecretAccessKey, SessionToken: c.SessionToken, SignerType: credentials.SignatureV4,
	}}
	opts := &minio.Options{
		Creds: credentials.New(s.credentials), Secure: endpoint.Scheme == "https", Transport: bufferingTransport{transport},
		Region: cmp.Or(c.Region, os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	}
	s.credentials.region = opts.Region
	s.encryption = c.encryption()
	switch {
	case c.PathStyle:
		opts.BucketLookup = minio.BucketLookupPath
	case c.VirtualHostStyle && net.ParseIP(endpoint.Hostname()) == nil:
		opts.BucketLookup = minio.BucketLookupDNS
	}
	if s.client, err = minio.NewCore(endpoint.Host, opts); err != nil {
		return nil, fmt.Errorf("%w: S3 endpoint: %w", base.ErrInvalid, err)
	}
	s.client.SetS3EnableDualstack(false) // use the same host names as the AWS tools, which firewalls allow
	s.credentials.closed, s.stop = context.WithCancel(context.Background())
	return s, nil
}

// Close releases the connections. Call it after closing the cache that uses the store.
func (s *Store) Close() error {
	s.stop()
	s.transport.CloseIdleConnections()
	return nil
}

// String returns the URL of the archive, such as s3://bank/prod.
func (s *Store) String() string { return Config{Bucket: s.bucket, Prefix: s.prefix}.String() }

// Get returns an object. The error for a missing object wraps [fs.ErrNotExist], and that for a missing bucket
// wraps cache.ErrInvalid.
func (s *Store) Get(ctx context.Context, name string) ([]byte, error) {
	body, info, _, err := s.client.GetObject(ctx, s.bucket, s.prefix+name, minio.GetObjectOptions{})
	if err != nil {
		return nil, s.explain(ctx, "get", name, err)
	}
	defer body.Close()
	var data bytes.Buffer
	if _, err := io.Copy(&data, body); err != nil {
		return nil, s.explain(ctx, "get", name, err)
	}
	if size := max(info.Size, int64(data.Len())); size > maxObjectBytes {
		return nil, s.tooLarge(name, size)
	}
	return data.Bytes(), nil
}

// List returns the objects whose names start with prefix. An incomplete listing ends with an error.
func (s *Store) List(ctx context.Context, prefix string) iter.Seq2[base.ObjectInfo, error] {
	return s.ListAfter(ctx, prefix, "")
}

// ListAfter is [Store.List] for the names that are greater than after.
func (s *Store) ListAfter(ctx context.Context, prefix, after string) iter.Seq2[base.ObjectInfo, error] {
	return func(yield func(base.ObjectInfo, error) bool) {
		var err error
		opts := minio.ListObjectsOptions{Prefix: s.prefix + prefix, Recursive: true, FetchOwner: new(false)}
		if after != "" {
			opts.StartAfter = s.prefix + after
		}
		for object := range s.client.ListObjectsIter(ctx, s.bucket, opts) {
			if err = object.Err; err != nil {
				break
			}
			if strings.HasSuffix(object.Key, "/") {
				continue // a folder that a web console has created
			}
			if !yield(base.ObjectInfo{Name: strings.TrimPrefix(object.Key, s.prefix), Bytes: object.Size}, nil) {
				return
			}
		}
		if err = cmp.Or(err, ctx.Err()); err != nil { // the SDK ends a canceled listing without an error
			yield(base.ObjectInfo{}, s.explain(ctx, "list", prefix, err))
		}
	}
}

// Delete removes an object. A missing object is not an error.
func (s *Store) Delete(ctx context.Context, name string) error {
	err := s.explain(ctx, "delete", name, s.client.RemoveObject(ctx, s.bucket, s.prefix+name, minio.RemoveObjectOptions{}))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

func (s *Store) tooLarge(name string, size int64) error {
	return fmt.Errorf("%w: %s/%s has %d bytes, and the limit is %d", base.ErrTooLarge, s, name, size, maxObjectBytes)
}

// explain converts an error from the SDK, and adds advice. The result does not wrap err, whose fields may contain credentials.
func (s *Store) explain(ctx context.Context, op, name string, err error) error {
	if err == nil {
		return nil
	}
	message := s.credentials.redact(err.Error())
	response, _ := errors.AsType[minio.ErrorResponse](err)
	if response.StatusCode != 0 {
		message = fmt.Sprintf("%.300s (HTTP %d, %.60s)", message, response.StatusCode, s.credentials.redact(response.Code))
	}
	if op == "put" && denied(err) {
		message += "; if the bucket's policy demands encryption, check --s3-sse and --s3-sse-kms-key (Config.SSE and KMSKeyID)"
	}
	if lookup, ok := errors.AsType[*net.DNSError](err); ok && strings.HasPrefix(lookup.Name, s.bucket+".") {
		message += "; if the service has no host name for each bucket, set --s3-path-style (Config.PathStyle)"
	}
	var kind error
	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("%s %s/%s: %w", op, s, name, ctx.Err())
	case response.Code == minio.NoSuchKey:
		kind = fs.ErrNotExist
	case advice(response.Code) != "":
		kind = base.ErrInvalid
		message += "; " + advice(response.Code)
	case response.StatusCode == http.StatusForbidden, response.StatusCode == http.StatusUnauthorized,
		response.Code == "ExpiredToken", response.Code == "InvalidToken", errors.Is(err, errNoCredentials):
		kind = fs.ErrPermission
	default:
		return fmt.Errorf("%s %s/%s: %s", op, s, name, message)
	}
	return fmt.Errorf("%s %s/%s: %w: %s", op, s, name, kind, message)
}

// advice returns the remedy for an error code that neither a retry nor other credentials would fix, or "".
func advice(code string) string {
	switch code {
	case minio.NoSuchBucket:
		return "check the name of the bucket and the endpoint, or create the bucket"
	case "AuthorizationHeaderMalformed", "PermanentRedirect":
		return "check the region and the endpoint of the bucket"
	case "InvalidObjectState":
		return "the object is in cold storage such as Glacier, so restore it in S3 first, and exclude the archive from lifecycle transitions"
	case "RequestTimeTooSkewed":
		return "correct the clock of this machine"
	}
	return ""
}
