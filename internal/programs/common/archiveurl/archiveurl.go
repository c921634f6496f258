// Package archiveurl opens the object store that a URL such as file:///backups/cache or s3://bucket/prefix specifies.
// The server and cachectl share it. Its errors never repeat a URL, because users may have put credentials in it.
package archiveurl

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/distributedcache/cache"
	"github.com/distributedcache/cache/storage/s3"
)

// S3 holds the flags that say how to reach a bucket. Credentials have no flags, since those show in the process list.
type S3 struct {
	Endpoint, Region, CA string
	PathStyle            bool
	PathStyleGiven       bool // otherwise the endpoint decides
	SSE                  string
	KMSKey               string
}

// Help texts of the S3 flags.
const (
	EndpointUsage  = "`URL` of the S3 service, such as https://s3.example.com:9000 (default: $AWS_ENDPOINT_URL, or Amazon S3)"
	RegionUsage    = "`region` of the bucket (default: $AWS_REGION, or ask the service)"
	PathStyleUsage = "put the bucket in the request path or, if false, in the host name (default: the path, except for Amazon, Google and Alibaba)"
	CAUsage        = "PEM `file` with the CAs of the S3 service (default: $AWS_CA_BUNDLE, or the system's CAs)"
)

// Is reports whether s is meant as the URL of an archive rather than as a path.
func Is(s string) bool {
	scheme, _, found := strings.Cut(s, ":/")
	return found && len(scheme) > 1 && !strings.ContainsAny(scheme, `/\`) // one letter is a Windows drive
}

// Check reports what is wrong with a URL or the S3 flags, without touching the disk or the network.
func Check(raw string, flags S3) error {
	_, _, err := parse(raw, flags)
	return err
}

// parse returns either a directory or the configuration of a bucket.
func parse(raw string, flags S3) (dir string, bucket s3.Config, err error) {
	if rest, ok := strings.CutPrefix(raw, "s3://"); ok {
		if strings.ContainsAny(rest, "@?#") {
			return "", bucket, errors.New("an s3:// URL must not contain credentials or parameters; set AWS_ACCESS_KEY_ID and " +
				"AWS_SECRET_ACCESS_KEY, and use the --s3-* flags")
		}
		bucket = s3.Config{Endpoint: flags.Endpoint, Region: flags.Region, PathStyle: flags.PathStyle, CAFile: flags.CA}
		bucket.VirtualHostStyle = flags.PathStyleGiven && !flags.PathStyle
		bucket.SSE, bucket.KMSKeyID = flags.SSE, flags.KMSKey
		bucket.Bucket, bucket.Prefix, _ = strings.Cut(rest, "/")
		if err := bucket.Validate(); err != nil {
			return "", bucket, errors.New(strings.TrimPrefix(err.Error(), cache.ErrInvalid.Error()+": "))
		}
		return "", bucket, nil
	}
	u, err := url.Parse(raw)
	if err != nil || !strings.HasPrefix(raw, "file:///") || strings.ContainsAny(raw, "?#") || u.Path == "/" {
		return "", bucket, errors.New("expected s3://bucket/prefix or file:///absolute/path")
	}
	if dir = filepath.FromSlash(u.Path); filepath.VolumeName(dir[1:]) != "" { // file:///C:/backups
		dir = dir[1:]
	}
	return dir, bucket, nil
}

// Dir returns the directory of a file URL, and "" for anything else.
func Dir(raw string) string {
	dir, _, _ := parse(raw, S3{})
	return dir
}

// Open returns the store of a URL. Pass it to Close afterwards.
func Open(raw string, flags S3) (cache.ObjectStore, error) {
	dir, bucket, err := parse(raw, flags)
	if err != nil {
		return nil, err
	}
	if dir != "" {
		return cache.DirStore(dir)
	}
	store, err := s3.New(bucket)
	if err != nil {
		return nil, err
	}
	return store, nil
}

// OpenExisting is Open for readers: it does not create a directory whose name was mistyped.
func OpenExisting(raw string, flags S3) (cache.ObjectStore, error) {
	if dir := Dir(raw); dir != "" {
		if _, err := os.Stat(dir); err != nil {
			return nil, fmt.Errorf("no archive at this URL: %w", err)
		}
	}
	return Open(raw, flags)
}

// Close releases the connections of a store, which may be nil.
func Close(store cache.ObjectStore) {
	if closer, ok := store.(io.Closer); ok {
		_ = closer.Close() // it only drops idle connections
	}
}

var userinfo = regexp.MustCompile(`(\w:/)/?[^\s"]*:[^\s"]*@`)

// Redact removes the user and password from the URLs in a message, such as one that rejects a URL as a path.
func Redact(message string) string { return userinfo.ReplaceAllString(message, "$1/...@") }
