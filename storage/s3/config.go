package s3

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"github.com/distributedcache/cache/internal/base"
)

// Config specifies a bucket and how to reach it. Only Bucket is required.
type Config struct {
	Bucket string
	// Prefix is the directory of the archive in the bucket, such as "cache/prod".
	Prefix string
	// Endpoint is the URL of the service, such as "https://s3.example.com:9000". Without a scheme it uses HTTPS. The default
	// is AWS_ENDPOINT_URL_S3, then AWS_ENDPOINT_URL, then Amazon S3.
	Endpoint string
	// Region defaults to AWS_REGION, then AWS_DEFAULT_REGION. Without any of them, the store asks the service.
	Region string
	// PathStyle puts the bucket in the path of each request instead of the host name. This is already the default for
	// services other than those of Amazon, Google and Alibaba.
	PathStyle bool
	// VirtualHostStyle puts the bucket in the host name for any service, unless the endpoint is an IP address.
	VirtualHostStyle bool
	// SSE requests server-side encryption of uploads: "AES256", "aws:kms" or "aws:kms:dsse". By default, the bucket decides.
	SSE string
	// KMSKeyID is the ID or ARN of the KMS key that encrypts uploads. With it, SSE defaults to "aws:kms".
	KMSKeyID string
	// CAFile is a PEM file with the CAs that may sign the endpoint's certificate. The default is AWS_CA_BUNDLE, then the
	// system's CAs.
	CAFile string

	// AccessKeyID, SecretAccessKey and SessionToken are static credentials. If they are empty, the store uses the other
	// sources that the package documentation lists.
	AccessKeyID     string `json:"-"`
	SecretAccessKey string `json:"-"`
	SessionToken    string `json:"-"`
}

// String returns the URL of the archive, such as s3://bank/prod.
func (c Config) String() string {
	return strings.TrimSuffix("s3://"+c.Bucket+"/"+strings.Trim(c.Prefix, "/"), "/")
}

// GoString keeps the credentials out of the format %#v.
func (c Config) GoString() string { return c.String() }

// Validate reports what [New] would reject, without reading CAFile. The error wraps cache.ErrInvalid. It does not repeat
// a rejected value, which may contain a secret.
func (c Config) Validate() error {
	endpoint, err := c.endpoint()
	sse := c.encryption()
	switch prefix := "/" + strings.Trim(c.Prefix, "/") + "/"; {
	case err != nil:
	case s3utils.CheckValidBucketName(c.Bucket) != nil || strings.Contains(c.Bucket, ":"):
		err = errors.New("the S3 bucket name must have 3 to 63 letters, digits, dots or hyphens")
	case isDirectoryBucket(c.Bucket, endpoint):
		err = errors.New("a directory bucket (S3 Express One Zone) does not list objects in order; use a general purpose bucket")
	case prefix != "//" && (strings.Contains(prefix, "//") || strings.Contains(prefix, "/./") || strings.Contains(prefix, "/../")):
		err = errors.New(`the S3 prefix must not have an empty, "." or ".." segment`)
	case (c.AccessKeyID == "") != (c.SecretAccessKey == "") || c.SessionToken != "" && c.AccessKeyID == "":
		err = errors.New("static S3 credentials need both AccessKeyID and SecretAccessKey")
	case c.PathStyle && c.VirtualHostStyle:
		err = errors.New("set only one of PathStyle and VirtualHostStyle")
	case sse.algorithm != "" && sse.algorithm != "AES256" && !sse.usesKMS():
		err = errors.New("the S3 server-side encryption must be AES256, aws:kms or aws:kms:dsse")
	case sse.keyID != "" && !sse.usesKMS():
		err = errors.New("a KMS key needs the S3 server-side encryption aws:kms or aws:kms:dsse")
	default:
		return nil
	}
	return fmt.Errorf("%w: %w", base.ErrInvalid, err)
}

// isDirectoryBucket recognizes the suffixes that Amazon reserves for directory buckets and their access points.
func isDirectoryBucket(bucket string, endpoint *url.URL) bool {
	return strings.HasSuffix(bucket, "--x-s3") || strings.HasSuffix(bucket, "--xa-s3") || s3utils.IsAmazonExpressZonalEndpoint(*endpoint)
}

func (c Config) encryption() encryption {
	e := encryption{algorithm: strings.ToLower(strings.TrimSpace(c.SSE)), keyID: strings.TrimSpace(c.KMSKeyID)}
	switch {
	case e.algorithm == "aes256":
		e.algorithm = "AES256"
	case e.algorithm == "" && e.keyID != "":
		e.algorithm = "aws:kms"
	}
	return e
}

func (c Config) endpoint() (*url.URL, error) {
	raw := cmp.Or(c.Endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), "s3.amazonaws.com")
	if strings.Contains(raw, "@") {
		return nil, errors.New("the S3 endpoint must not contain credentials; set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")
	}
	if !strings.Contains(raw, "://") {
		raw = "https://" + raw
	}
	u, err := url.Parse(strings.TrimSuffix(raw, "/"))
	if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Path != "" || strings.ContainsAny(raw, "?#") {
		return nil, errors.New("the S3 endpoint must be a URL without a path, such as https://s3.example.com:9000")
	}
	return u, nil
}
