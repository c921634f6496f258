package node

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/test/testdisk"
	"github.com/distributedcache/cache/internal/test/testkit"
	"github.com/distributedcache/cache/replication"
	"github.com/distributedcache/cache/security"
	"github.com/distributedcache/cache/storage"
)

// signed returns credentials of the CA that name what the URIs say, and are valid since then.
func signed(t *testing.T, ca *security.DevCA, since time.Time, uris ...*url.URL) func() (*tls.Config, error) {
	t.Helper()
	cfg := testkit.Signed(t, ca.Dir(), since, uris...)
	return func() (*tls.Config, error) { return cfg, nil }
}

// guarded is a node on loopback with certificates.
func guarded(id string, creds func() (*tls.Config, error), peers ...string) Config {
	cfg := testConfig(testdisk.NewCrashFS(), storage.Synced)
	cfg.NodeID, cfg.Shards = id, 1
	cfg.Cluster = &ClusterConfig{
		Addr: "127.0.0.1:0", Peers: peers, Name: "bank", Replication: 3, TLS: security.TLS{Provider: creds}, DeadNodeGrace: time.Hour,
		Raft: replication.RaftConfig{MaxClockOffset: time.Second},
	}
	return cfg
}

// refused reports what a node gets that is not let in.
func refused(t *testing.T, cfg Config) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()
	n, err := Open(ctx, cfg)
	if err == nil {
		err = errors.Join(errors.New("it was let in"), n.Close())
	}
	return err
}

// TestCertificatesNameNodes: all are of the right CA. Only real connections have certificates, so it takes real time.
func TestCertificatesNameNodes(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
	if err != nil {
		t.Fatal(err)
	}
	before := time.Now().Add(-time.Hour)
	first := openTest(t, guarded("one", signed(t, ca, before, security.NodeURI("bank", "one"))))
	addr := first.member.cluster.Address()
	if err := refused(t, guarded("two", signed(t, ca, before, security.NodeURI("shop", "two")), addr)); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a node of another cluster: %v", err)
	}
	second := openTest(t, guarded("two", signed(t, ca, before, security.NodeURI("bank", "two")), addr))
	third := openTest(t, guarded("three", signed(t, ca, before), addr)) // without a URI it was always let in

	if _, known := first.member.peers.Expired(time.Now().Add(3 * time.Hour))["two"]; !known {
		t.Error("it is not known when the certificate of the second node expires")
	}
	ctx := testkit.Context(t)
	// Before, a node can be stopped that is about to get a vote, and its group needs it afterwards.
	testkit.Eventually(t, time.Minute, "votes of all in the shard and the catalog", func() bool {
		groups := 0
		for _, n := range []*Node{first, second, third} {
			for _, r := range n.Replicas(ctx) {
				if len(r.Voters) == 3 { // only leaders know them
					groups++
				}
			}
		}
		return groups == 2
	})
	testkit.Eventually(t, time.Minute, "a majority without the second node", func() bool {
		check, err := first.CanStop(ctx, "two")
		return err == nil && check.OK
	})
	if err := second.Close(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, time.Minute, "the removal of a node", func() bool { return first.Remove(ctx, "two", true) == nil })
	if err := refused(t, guarded("two", signed(t, ca, before, security.NodeURI("bank", "two")), addr)); !errors.Is(err, base.ErrUnavailable) {
		t.Fatalf("a node that was removed a moment ago: %v", err)
	}
	if slices.Contains(first.member.cluster.Members(), "two") {
		t.Fatal("a node has joined whose certificate is about to be refused")
	}
	testkit.Eventually(t, time.Minute, "the end of its right to ask", func() bool {
		return first.member.cluster.Expelled("two", before) != nil
	})
	if err := refused(t, guarded("two", signed(t, ca, before, security.NodeURI("bank", "two")), addr)); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a node that was removed: %v", err)
	}
	testkit.Eventually(t, time.Minute, "the format of this version", func() bool { return first.member.cluster.Raise(ctx, base.Format010) == nil })
	openTest(t, guarded("two", signed(t, ca, time.Now(), security.NodeURI("bank", "two")), addr))
	testkit.Eventually(t, time.Minute, "the new node among the members", func() bool { return slices.Contains(first.member.cluster.Members(), "two") })
	if err := first.member.cluster.Expelled("two", before); !errors.Is(err, base.ErrRemoved) {
		t.Errorf("the old certificate, after another node has taken the name: %v", err)
	}
}

// Only real connections have certificates, so the test takes real time.
func TestRequireNodeID(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
	if err != nil {
		t.Fatal(err)
	}
	strict := func(cfg Config) Config { cfg.Cluster.RequireNodeID = true; return cfg }
	before := time.Now().Add(-time.Hour)
	named, nameless := signed(t, ca, before, security.NodeURI("bank", "one")), signed(t, ca, before)
	for name, cfg := range map[string]Config{"no URI": guarded("one", nameless), "another id": guarded("two", named)} {
		if err := refused(t, strict(cfg)); !errors.Is(err, base.ErrInvalid) {
			t.Errorf("%s: %v", name, err)
		}
	}
	first := openTest(t, strict(guarded("", named)))
	if first.id != "one" {
		t.Errorf("the node is %q, its certificate says one", first.id)
	}
	if err := refused(t, guarded("two", nameless, first.member.cluster.Address())); !errors.Is(err, base.ErrUnavailable) {
		t.Errorf("a nameless node: %v", err)
	}
}

// A removal cannot shut out a certificate that has another name than its node, and the log says so.
func TestCertificateWithAnotherName(t *testing.T) {
	testkit.CITier(t)
	t.Parallel()
	ca, err := security.NewDevCA(filepath.Join(t.TempDir(), "certs"), "bank")
	if err != nil {
		t.Fatal(err)
	}
	named := signed(t, ca, time.Now().Add(-time.Hour), security.NodeURI("bank", "one"))
	for id, want := range map[string]bool{"one": false, "two": true, "": true} {
		var log bytes.Buffer
		cfg := guarded(id, named)
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		if err := openTest(t, cfg).Close(); err != nil {
			t.Fatal(err)
		}
		if warned := strings.Contains(log.String(), "identifies a different node"); warned != want {
			t.Errorf("node %q: warned is %v, want %v", id, warned, want)
		}
	}
}
