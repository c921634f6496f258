package cache

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func clusterAt(addr, advertise string) Options {
	return Options{
		Cluster:  ClusterOptions{Addr: addr, Advertise: advertise},
		Security: SecurityOptions{TLS: TLSOptions{CertFile: "node.pem", KeyFile: "node.key", CAFile: "ca.pem"}},
	}
}

func TestEmptyDirIsRefusedWhereDataMustLast(t *testing.T) {
	store, err := DirStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	for name, opts := range map[string]Options{
		"backups":               {Backup: BackupOptions{Dir: "backups", Every: time.Hour}},
		"an archive":            {Archive: ArchiveOptions{Store: store}},
		"a standby":             {Standby: StandbyOptions{Source: store}},
		"encryption":            {Security: SecurityOptions{Encryption: EncryptionOptions{Keys: KeyFile("kek")}}},
		"all addresses":         clusterAt(":7000", ""),
		"an IP address":         clusterAt("192.0.2.1:7000", ""),
		"a name":                clusterAt("node1:7000", ""),
		"an advertised address": clusterAt("127.0.0.1:7000", "192.0.2.1:7000"),
	} {
		if err := opts.Validate(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "InMemory") {
			t.Errorf("%s: %v", name, err)
		}
		if c := opts.resolveCluster(); c != nil && !c.AwaitListing {
			t.Errorf("%s: the first start would not wait", name)
		}
		inMemory, onDisk := opts, opts
		inMemory.InMemory, onDisk.Dir = true, "data"
		if err := errors.Join(inMemory.Validate(), onDisk.Validate()); err != nil {
			t.Errorf("%s with InMemory or Dir: %v", name, err)
		}
	}

	peer := clusterAt(":7000", "")
	peer.Cluster.NoReplicas, peer.Cluster.Peers = true, []string{"node1:7000"}
	insecure := Options{Cluster: ClusterOptions{Addr: "node1:7000", Insecure: true}}
	for _, opts := range []Options{{}, peer, insecure, clusterAt("127.0.0.2:0", ""), clusterAt("[::1]:0", "localhost:7000")} {
		if err := opts.Validate(); err != nil {
			t.Errorf("%+v: %v", opts.Cluster, err)
		}
		if c := opts.resolveCluster(); c != nil && c.AwaitListing && !c.NoReplicas {
			t.Errorf("%+v: the first start would wait", opts.Cluster)
		}
	}
	if err := (&Options{Dir: "data", InMemory: true}).Validate(); !errors.Is(err, ErrInvalid) {
		t.Errorf("InMemory with Dir: %v", err)
	}
}
