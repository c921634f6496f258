package cache

import (
	"crypto/tls"
	"errors"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/memorylimit"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/storage"
)

func TestValidateNamesEachFault(t *testing.T) {
	for _, tc := range []struct {
		field string
		opts  Options
	}{
		{"NodeID", Options{NodeID: "two words"}},
		{"NodeID", Options{NodeID: strings.Repeat("x", 129)}},
		{"NodeID", Options{NodeID: "línea"}},
		{"Dir", Options{Dir: "a\x00b"}},
		{"Shards", Options{Shards: -1}},
		{"Shards", Options{Shards: 1025}},
		{"Storage.Durability", Options{Storage: StorageOptions{Durability: 2}}},
		{"Storage.Durability", Options{Storage: StorageOptions{Durability: -1}}},
		{"Storage.SyncInterval", Options{Storage: StorageOptions{SyncInterval: -1}}},
		{"Storage.SyncInterval", Options{Storage: StorageOptions{SyncInterval: time.Hour}}},
		{"Storage.MemTableBytes", Options{Storage: StorageOptions{MemTableBytes: -1}}},
		{"Storage.MemTableBytes", Options{Storage: StorageOptions{MemTableBytes: 4096}}},
		{"Storage.MemTableBytes", Options{Storage: StorageOptions{MemTableBytes: 4 << 30}}},
		{"Storage.BlockCacheBytes", Options{Storage: StorageOptions{BlockCacheBytes: -1}}},
		{"Storage.BlockCacheBytes", Options{Storage: StorageOptions{BlockCacheBytes: math.MaxInt64}}},
		{"Storage.Compression", Options{Storage: StorageOptions{Compression: 3}}},
		{"Limits.MaxValueBytes", Options{Limits: LimitOptions{MaxValueBytes: HardMaxValueBytes + 1}}},
		{"Limits.MaxBatchOps", Options{Limits: LimitOptions{MaxBatchOps: HardMaxBatchOps + 1}}},
		{"Limits.MaxBatchBytes", Options{Limits: LimitOptions{MaxBatchBytes: HardMaxBatchBytes + 1}}},
		{"Limits.MaxInFlight", Options{Limits: LimitOptions{MaxInFlight: -5}}},
		{"Requests.Retention", Options{Requests: RequestOptions{Retention: time.Millisecond}}},
		{"Requests.MaxPerShard", Options{Requests: RequestOptions{MaxPerShard: -1}}},
		{"Observe.SlowOp", Options{Observe: ObserveOptions{SlowOp: -1}}},
		{"Observe.Alerts.For", Options{Observe: ObserveOptions{Alerts: AlertOptions{For: -1}}}},
		{"Observe.Alerts.ErrorShare", Options{Observe: ObserveOptions{Alerts: AlertOptions{ErrorShare: 5}}}},
		{"Observe.Alerts.UnusualLatency", Options{Observe: ObserveOptions{Alerts: AlertOptions{UnusualLatency: 0.5}}}},
		{"Cluster.Addr", Options{Cluster: ClusterOptions{Addr: "7000", Insecure: true}}},
		{"Cluster.Addr", Options{Cluster: ClusterOptions{Addr: "localhost:http", Insecure: true}}},
		{"Cluster.Addr", Options{Cluster: ClusterOptions{Addr: ":7000", Insecure: true}}},
		{"Cluster.Addr", Options{Cluster: ClusterOptions{Addr: "10.0.0.1:7000", Insecure: true}}},
		{"Cluster.Expect", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Expect: 3, Insecure: true}}},
		{"Cluster.Advertise", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Advertise: "0.0.0.0:7000", Insecure: true}}},
		{"Cluster.Advertise", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Advertise: " node1:7000", Insecure: true}}},
		{"Cluster.Peers[1]", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Peers: []string{"a:1", ":2"}, Insecure: true}}},
		{"Cluster.Name", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Name: strings.Repeat("x", 129), Insecure: true}}},
		{"Cluster.Zone", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Zone: "a\n", Insecure: true}}},
		{"Cluster.Expect", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Expect: -1, Insecure: true}}},
		{"Cluster.ReplicationFactor", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", ReplicationFactor: 8, Insecure: true}}},
		{"Cluster.DeadNodeGrace", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", DeadNodeGrace: 1, Insecure: true}}},
		{"Cluster.MaxClockOffset", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", MaxClockOffset: 1, Insecure: true}}},
		{"Cluster.SnapshotBytesPerSec", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", SnapshotBytesPerSec: -1, Insecure: true}}},
		{"Cluster.Insecure", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000"}}},
		{"Cluster.Insecure", Options{
			Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Insecure: true}, Security: SecurityOptions{TLS: TLSOptions{Provider: noTLS}},
		}},
		{"Storage.Durability", Options{Cluster: ClusterOptions{Addr: "127.0.0.1:7000", Insecure: true}, Storage: StorageOptions{Durability: Relaxed}}},
		{"Cluster.Peers", Options{Cluster: ClusterOptions{Peers: []string{"a:1"}}}},
		{"Cluster.Expect", Options{Cluster: ClusterOptions{Expect: 3}}},
		{"Cluster.Insecure", Options{Cluster: ClusterOptions{Insecure: true}}},
		{"Security.TLS.CertFile", Options{Security: SecurityOptions{TLS: TLSOptions{KeyFile: "k", CAFile: "c"}}}},
		{"Security.TLS.KeyFile", Options{Security: SecurityOptions{TLS: TLSOptions{CertFile: "c", CAFile: "c"}}}},
		{"Security.TLS.CAFile", Options{Security: SecurityOptions{TLS: TLSOptions{CertFile: "c", KeyFile: "k"}}}},
		{"Security.TLS.KeyFile", Options{Security: SecurityOptions{TLS: TLSOptions{CertFile: "c", KeyFile: "k\x00", CAFile: "c"}}}},
		{"Security.TLS.CAFile", Options{Security: SecurityOptions{TLS: TLSOptions{CAFile: "c", Provider: noTLS}}}},
		{"Security.TLS.RequireNodeID", Options{Security: SecurityOptions{TLS: TLSOptions{RequireNodeID: true}}}},
	} {
		err := tc.opts.Validate()
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), tc.field+" is ") {
			t.Errorf("%s: got %v", tc.field, err)
		}
		if _, err := Open(tc.opts); !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: Open gave %v", tc.field, err)
		}
	}
}

func noTLS() (*tls.Config, error) { return nil, nil }

func TestValidateServerName(t *testing.T) {
	for want, tls := range map[string]TLSOptions{
		"requires TLS certificates": {ServerName: "peers"},
		"without a port":            {Provider: noTLS, ServerName: "peers:7000"},
		"or a wildcard":             {Provider: noTLS, ServerName: "*.peers"},
		"RequireNodeID":             {Provider: noTLS, ServerName: "peers", RequireNodeID: true},
	} {
		opts := Options{Security: SecurityOptions{TLS: tls}}
		if err := opts.Validate(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %v", tls.ServerName, err)
		}
	}
}

func TestValidateReportsAllFaultsAtOnce(t *testing.T) {
	opts := Options{
		Dir:      "data",
		Shards:   -1,
		Storage:  StorageOptions{Durability: 9, BlockCacheBytes: -1},
		Cluster:  ClusterOptions{Addr: ":1", Expect: -3, ReplicationFactor: 9},
		Limits:   LimitOptions{MaxInFlight: -1},
		Security: SecurityOptions{TLS: TLSOptions{KeyFile: "k"}},
	}
	joined, ok := opts.Validate().(interface{ Unwrap() []error })
	if !ok {
		t.Fatalf("not a joined error: %v", opts.Validate())
	}
	faults := joined.Unwrap()
	if len(faults) != 8 {
		t.Fatalf("%d faults, want 8: %v", len(faults), faults)
	}
	for _, fault := range faults {
		if !errors.Is(fault, ErrInvalid) {
			t.Errorf("%v does not wrap ErrInvalid", fault)
		}
	}
}

func TestValidateAccepts(t *testing.T) {
	for name, opts := range map[string]*Options{
		"the zero value": {},
		"every bound": {
			Dir: "x", NodeID: strings.Repeat("x", 128), Shards: 1024,
			Storage: StorageOptions{
				Durability: Relaxed, SyncInterval: time.Millisecond, MemTableBytes: 1 << 20, ReadCacheBytes: -1,
				Compression: CompressionZstd, DiskReserveBytes: -1,
			},
			Cluster: ClusterOptions{Peers: []string{}},
			Limits: LimitOptions{
				MaxValueBytes: HardMaxValueBytes, MaxBatchOps: HardMaxBatchOps,
				MaxBatchBytes: HardMaxBatchBytes, MaxInFlight: 1,
			},
			Requests: RequestOptions{Retention: time.Second, MaxPerShard: 1},
			Security: SecurityOptions{TLS: TLSOptions{CertFile: "c", KeyFile: "k", CAFile: "a"}},
		},
		"a provider of certificates": {Security: SecurityOptions{TLS: TLSOptions{Provider: noTLS}}},
	} {
		if err := opts.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := (*Options)(nil).Validate(); !errors.Is(err, ErrInvalid) {
		t.Errorf("nil options: %v", err)
	}
}

func TestResolveFillsDefaults(t *testing.T) {
	cfg := new(Options).resolve()
	if want := (base.Limits{MaxValueBytes: 1 << 20, MaxBatchOps: 1000, MaxBatchBytes: 4 << 20, MaxInFlight: 65536, CallTimeout: base.CallTimeout(30 * time.Second)}); cfg.Limits != want {
		t.Errorf("limits %+v, want %+v", cfg.Limits, want)
	}
	early := base.RequestLimits{Retention: 10 * time.Minute, PerShard: 100_000}
	requests := node.RequestConfig{Retention: 24 * time.Hour, MaxPerShard: NoRequestLimit, BeforeFormat070: early}
	if cfg.SyncInterval != time.Second || cfg.Requests != requests {
		t.Errorf("got %v, %+v", cfg.SyncInterval, cfg.Requests)
	}
	s := cfg.Storage
	if s.MemTableBytes != 64<<20 || s.BlockCacheBytes != memorylimit.BlockCacheBytes(memorylimit.Bytes(os.DirFS("/"))) || s.ReadCacheBytes != 64<<20 {
		t.Errorf("storage %+v", s)
	}
	if s.Durability != storage.Synced || s.Compression != storage.CompressionFast || cfg.Logger == nil {
		t.Errorf("storage %+v, logger %v", s, cfg.Logger)
	}

	logger := slog.New(slog.DiscardHandler)
	set := Options{
		Storage: StorageOptions{Durability: Relaxed, Compression: CompressionNone, ReadCacheBytes: -1, MemTableBytes: 2 << 20},
		Limits:  LimitOptions{MaxValueBytes: 17},
		Observe: ObserveOptions{Logger: logger, SlowOp: time.Second},
	}
	cfg = set.resolve()
	s = cfg.Storage
	if s.Durability != storage.Relaxed || s.Compression != storage.CompressionNone || s.ReadCacheBytes >= 0 || s.MemTableBytes != 2<<20 {
		t.Errorf("storage %+v", s)
	}
	if cfg.Limits.MaxValueBytes != 17 || cfg.Logger != logger || cfg.SlowOp != time.Second {
		t.Errorf("got %+v", cfg)
	}
	set.Storage.Compression = CompressionZstd
	if got := set.resolve().Storage.Compression; got != storage.CompressionZstd {
		t.Errorf("zstd became %v", got)
	}
}

func TestNamesOfEnums(t *testing.T) {
	for want, got := range map[string]string{
		"synced": Synced.String(), "relaxed": Relaxed.String(), "durability(7)": Durability(7).String(),
		"fast": CompressionFast.String(), "none": CompressionNone.String(), "zstd": CompressionZstd.String(),
	} {
		if got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// A path that is used later means the same after the process has changed its working directory.
func TestPathsOutliveTheWorkingDirectory(t *testing.T) {
	home := t.TempDir()
	t.Chdir(home)
	o := Options{Dir: "data", Backup: BackupOptions{Dir: "backups", Every: time.Hour}}
	o.Security.Audit.Dir = "audit"
	o.Security.Encryption.Keys = KeyFile("key")
	if err := NewKeyFile("key"); err != nil {
		t.Fatal(err)
	}
	c, err := Open(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir())
	if _, err := c.Put(t.Context(), K("p", "s"), nil); err != nil {
		t.Error(err)
	}
	for _, err := range c.Admin().RotateKeys(t.Context()) { // reads the key file again
		if err != nil {
			t.Error(err)
		}
	}
	for _, err := range c.Admin().Backup(t.Context(), filepath.Join(home, "data", "b")) {
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("a backup into the data directory: %v", err)
		}
	}
	if report, err := c.Admin().AuditVerify(t.Context()); err != nil || report.Records == 0 {
		t.Errorf("%+v, %v", report, err)
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
	if cfg := o.resolve(); !filepath.IsAbs(cfg.Backup.Dir) {
		t.Errorf("backups go to %s", cfg.Backup.Dir)
	}
	o.Cluster.Addr, o.Security.TLS = "127.0.0.1:0", TLSOptions{CertFile: "cert.pem", KeyFile: "key.pem", CAFile: "ca.pem"}
	if _, err := Open(o); err == nil || !strings.Contains(err.Error(), string(filepath.Separator)+"cert.pem") {
		t.Errorf("the certificate: %v", err)
	}
}

func TestResolveWrite(t *testing.T) {
	id := NewRequestID()
	version := func(v Version) base.Cond { return base.Cond{Kind: base.CondVersion, Version: v} }
	present := base.Cond{Kind: base.CondPresent}
	for _, tc := range []struct {
		name string
		kind base.WriteKind
		opts []WriteOption
		cond base.Cond
		ttl  time.Duration
		bad  bool
	}{
		{name: "none"},
		{name: "version", opts: []WriteOption{IfVersion(7)}, cond: version(7)},
		{name: "absent", opts: []WriteOption{IfAbsent()}, cond: version(0)},
		{name: "absent twice", opts: []WriteOption{IfAbsent(), IfVersion(0)}, cond: version(0)},
		{name: "present", opts: []WriteOption{IfPresent()}, cond: present},
		{name: "present and version", opts: []WriteOption{IfPresent(), IfVersion(7), IfPresent()}, cond: version(7)},
		{name: "any version", opts: []WriteOption{IfVersion(AnyVersion)}, cond: present},
		{name: "any version and absent", opts: []WriteOption{IfAbsent(), IfVersion(AnyVersion)}, bad: true},
		{name: "two versions", opts: []WriteOption{IfVersion(7), IfVersion(8)}, bad: true},
		{name: "version and absent", opts: []WriteOption{IfVersion(7), IfAbsent()}, bad: true},
		{name: "absent and present", opts: []WriteOption{IfAbsent(), IfPresent()}, bad: true},
		{name: "present and absent", opts: []WriteOption{IfPresent(), IfAbsent()}, bad: true},
		{name: "ttl", opts: []WriteOption{TTL(time.Minute)}, ttl: time.Minute},
		{name: "last ttl wins", opts: []WriteOption{TTL(time.Minute), TTL(time.Hour)}, ttl: time.Hour},
		{name: "tiny ttl", opts: []WriteOption{TTL(1)}, ttl: time.Microsecond},
		{name: "uneven ttl", opts: []WriteOption{TTL(time.Second + 1)}, ttl: time.Second + time.Microsecond},
		{name: "longest ttl", opts: []WriteOption{TTL(base.MaxTTL)}, ttl: base.MaxTTL},
		{name: "no ttl", opts: []WriteOption{TTL(0)}, bad: true},
		{name: "negative ttl", opts: []WriteOption{TTL(-time.Second)}, bad: true},
		{name: "overflowing ttl", opts: []WriteOption{TTL(math.MaxInt64)}, bad: true},
		{name: "ttl of a delete", kind: base.WriteDelete, opts: []WriteOption{TTL(time.Second)}, bad: true},
		{name: "delete", kind: base.WriteDelete, opts: []WriteOption{IfVersion(7)}, cond: version(7)},
		{name: "request id", opts: []WriteOption{WithRequestID(id), WithRequestID(id)}},
		{name: "zero request id", opts: []WriteOption{WithRequestID(RequestID{})}, bad: true},
		{name: "two request ids", opts: []WriteOption{WithRequestID(id), WithRequestID(NewRequestID())}, bad: true},
		{name: "nil", opts: []WriteOption{nil}, bad: true},
		{name: "foreign", opts: []WriteOption{struct{ WriteOption }{IfAbsent()}}, bad: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			w := base.Write{Kind: tc.kind}
			_, err := resolveWrite(&w, tc.opts)
			if errors.Is(err, ErrInvalid) != tc.bad || (err != nil) != tc.bad {
				t.Fatalf("err = %v, want invalid: %v", err, tc.bad)
			}
			if !tc.bad && (w.Cond != tc.cond || w.TTL != tc.ttl) {
				t.Fatalf("got %+v and ttl %v, want %+v and %v", w.Cond, w.TTL, tc.cond, tc.ttl)
			}
		})
	}
}

func TestResolveRead(t *testing.T) {
	for _, tc := range []struct {
		name string
		opts []ReadOption
		want base.ReadOptions
		get  bool // fits reads of named keys, too
		bad  bool
	}{
		{name: "none", get: true},
		{name: "linearizable", opts: []ReadOption{Linearizable()}, get: true},
		{name: "stale", opts: []ReadOption{Stale(time.Second)}, want: base.ReadOptions{Stale: true, MaxStale: time.Second}, get: true},
		{name: "stale by nothing", opts: []ReadOption{Stale(0)}, want: base.ReadOptions{Stale: true}, get: true},
		{name: "keys only", opts: []ReadOption{KeysOnly()}, want: base.ReadOptions{KeysOnly: true}, get: true},
		{name: "limit", opts: []ReadOption{Limit(3)}, want: base.ReadOptions{Limit: 3}},
		{name: "reverse", opts: []ReadOption{Reverse()}, want: base.ReadOptions{Reverse: true}},
		{name: "after", opts: []ReadOption{After(K("a", "b"))}, want: base.ReadOptions{After: K("a", "b")}},
		{name: "from", opts: []ReadOption{From("x")}, want: base.ReadOptions{Cursor: "x"}},
		{name: "from nowhere after a key", opts: []ReadOption{From(""), After(K("a", "b"))}, want: base.ReadOptions{After: K("a", "b")}},
		{name: "no limit", opts: []ReadOption{Limit(0)}, get: true},
		{name: "negative limit", opts: []ReadOption{Limit(-1)}, bad: true},
		{name: "negative staleness", opts: []ReadOption{Stale(-1)}, bad: true},
		{name: "stale and not", opts: []ReadOption{Stale(1), Linearizable()}, bad: true},
		{name: "from and after", opts: []ReadOption{From("x"), After(K("a", "b"))}, bad: true},
		{name: "nil", opts: []ReadOption{nil}, bad: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got, err := resolveRead(tc.opts)
			if errors.Is(err, ErrInvalid) != tc.bad || (err != nil) != tc.bad {
				t.Fatalf("err = %v, want invalid: %v", err, tc.bad)
			}
			if !tc.bad && got != tc.want {
				t.Fatalf("got %+v, want %+v", got, tc.want)
			}
			if _, err := resolveGet(tc.opts); errors.Is(err, ErrInvalid) == tc.get {
				t.Fatalf("for a get: %v, want valid: %v", err, tc.get)
			}
		})
	}
}

func TestResolveTx(t *testing.T) {
	id := NewRequestID()
	got, err := resolveTx([]TxOption{Independent(), MaxAttempts(4), WithRequestID(id)})
	if want := (base.TxOptions{Independent: true, MaxAttempts: 4, RequestID: id}); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %+v, %v; want %+v", got, err, want)
	}
	for _, opts := range [][]TxOption{
		{MaxAttempts(-1)}, {nil}, {WithRequestID(RequestID{})}, {WithRequestID(id), WithRequestID(NewRequestID())},
	} {
		if _, err := resolveTx(opts); !errors.Is(err, ErrInvalid) {
			t.Errorf("%v: err = %v, want invalid", opts, err)
		}
	}
}

// Options are resolved without an allocation, so that giving one costs a hot
// path nothing.
func TestResolveDoesNotAllocate(t *testing.T) {
	key, id := K("a", "b"), NewRequestID()
	allocs := testing.AllocsPerRun(100, func() {
		w := base.Write{Kind: base.WritePut, Key: key}
		_, err1 := resolveWrite(&w, []WriteOption{IfVersion(7000), TTL(time.Hour), WithRequestID(id)})
		_, err2 := resolveRead([]ReadOption{Stale(time.Second), Limit(1000), After(key)})
		_, err3 := resolveTx([]TxOption{MaxAttempts(1000), Independent()})
		if err1 != nil || err2 != nil || err3 != nil {
			t.Fatal(err1, err2, err3)
		}
	})
	if allocs != 0 {
		t.Fatalf("%v allocations, want none", allocs)
	}
}

// An id that a node has made is to be asked about. No shard remembers it, so a write with it could be
// applied twice.
func TestIDsOfErrorsAreNotWrittenWith(t *testing.T) {
	id := base.NewNodeRequestID("node-1")
	if !base.IsNodeRequestID(id) || !base.AssignedBy(id, "node-1") || base.AssignedBy(id, "node-2") || base.IsNodeRequestID(NewRequestID()) {
		t.Errorf("%v is not known for what it is", id)
	}
	var w base.Write
	if _, err := resolveWrite(&w, []WriteOption{WithRequestID(id)}); !errors.Is(err, ErrInvalid) {
		t.Error(err)
	}
	if _, err := resolveTx([]TxOption{WithRequestID(id)}); !errors.Is(err, ErrInvalid) {
		t.Error(err)
	}
}
