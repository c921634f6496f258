// Package s3test runs a real S3 server, SeaweedFS, for tests. The server and its fault-injecting proxy listen on
// loopback only, and all credentials are static.
package s3test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/storage/s3"
)

// The server has one bucket and one user.
const (
	Bucket          = "bank"
	AccessKeyID     = "TESTACCESSKEYID"
	SecretAccessKey = "test/secret+access/key"
)

// Server is a running S3 server or a proxy for one.
type Server struct {
	Endpoint string // such as http://127.0.0.1:11000
}

// Start runs a server with an empty bucket until the test ends. If .ci/s3-server has not installed the program, the
// test fails in CI and is skipped elsewhere.
func Start(t *testing.T) Server {
	t.Helper()
	program, dir := find(t), t.TempDir()
	users := fmt.Sprintf(`{"identities": [{"name": "test", "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": ["Admin"]}]}`,
		AccessKeyID, SecretAccessKey)
	if err := os.WriteFile(filepath.Join(dir, "users.json"), []byte(users), 0o600); err != nil {
		t.Fatal(err)
	}
	args := []string{
		"-logtostderr", "server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=256", "-volume.max=16", "-volume.minFreeSpace=0", "-filer.localSocket=filer.sock",
		"-s3", "-s3.config=users.json", "-s3.iam=false", "-s3.port.iceberg=0", "-s3.localSocket=s3.sock",
	}
	ports := testkit.Ports(t, 4)
	for i, service := range []string{"s3", "master", "volume", "filer"} {
		args = append(args, fmt.Sprintf("-%s.port=%d", service, ports[i]), fmt.Sprintf("-%s.port.grpc=%d", service, ports[i]+1000))
	}
	var log strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &log, &log
	// One volume is enough. A new server may wait before it adds more.
	cmd.Env = []string{"HOME=" + dir, "TMPDIR=" + dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1"}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	ready := false
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
		if !ready {
			t.Logf("log of the S3 server:\n%s", &log)
		}
	})
	address := fmt.Sprintf("127.0.0.1:%d", ports[0])
	createBucket(t, address)
	ready = true
	return Server{Endpoint: "http://" + address}
}

func find(t *testing.T) string {
	t.Helper()
	module, err := exec.Command("go", "env", "GOMOD").Output()
	if err != nil {
		t.Fatal(err)
	}
	program, err := exec.LookPath(filepath.Join(filepath.Dir(strings.TrimSpace(string(module))), "bin", "weed"))
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatalf("the S3 server is missing; run .ci/s3-server: %v", err)
	} else if err != nil {
		testkit.Missing(t, "the S3 server is missing; run .ci/s3-server: %v", err)
	}
	return program
}

// createBucket waits until the server can store objects in the bucket.
func createBucket(t *testing.T, address string) {
	t.Helper()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	client, err := minio.New(address, &minio.Options{
		Creds: credentials.NewStaticV4(AccessKeyID, SecretAccessKey, ""), Region: "us-east-1", Transport: transport, MaxRetries: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	testkit.Eventually(t, 2*time.Minute, "the S3 server to start", func() bool {
		_ = client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{}) // it may exist from the previous attempt
		_, err := client.PutObject(ctx, Bucket, "ready", strings.NewReader("yes"), 3, minio.PutObjectOptions{})
		return err == nil
	})
}

// Config returns the configuration of a store under a prefix of the bucket.
func (s Server) Config(prefix string) s3.Config {
	return s3.Config{Endpoint: s.Endpoint, Bucket: Bucket, Prefix: prefix, AccessKeyID: AccessKeyID, SecretAccessKey: SecretAccessKey}
}

// Open returns a store that is closed when the test ends.
func Open(t *testing.T, c s3.Config) *s3.Store {
	t.Helper()
	store, err := s3.New(c)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	return store
}

// Setenv passes the credentials to the test and its child processes. They take precedence over all other sources.
func Setenv(t *testing.T) {
	t.Setenv("AWS_ACCESS_KEY_ID", AccessKeyID)
	t.Setenv("AWS_SECRET_ACCESS_KEY", SecretAccessKey)
	t.Setenv("AWS_SESSION_TOKEN", "")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
}
