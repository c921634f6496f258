package pods

import (
	"bytes"
	"context"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/distributedcache/cache/internal/archiver"
	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/internal/node"
	"github.com/distributedcache/cache/storage"
)

const (
	// dataRetention is how long the pods with the data retain request IDs by their own options, and clientRetention how long the
	// application needs them.
	dataRetention   = time.Minute
	clientRetention = 24 * time.Hour
)

// bank is what the pods of a bank share: a master key, an archive and a volume for audit logs.
type bank struct {
	keys     cryptfs.Provider
	archive  base.ObjectStore
	auditDir string
}

func newBank(w *world) *bank {
	key := filepath.Join(w.t.TempDir(), "master.key")
	if err := cryptfs.NewKeyFile(key); err != nil {
		w.t.Fatal(err)
	}
	archive, err := archiver.Dir(w.t.TempDir())
	if err != nil {
		w.t.Fatal(err)
	}
	return &bank{keys: cryptfs.KeyFile(key), archive: archive, auditDir: w.t.TempDir()}
}

// protect gives a container the options of the bank. It gets its own audit directory, because a killed one keeps its lock for a while.
func (b *bank) protect(container string, cfg *node.Config) {
	cfg.Audit = &node.AuditConfig{Dir: filepath.Join(b.auditDir, container), Writes: true, Strict: true}
	if cfg.Cluster.NoReplicas {
		setRetention(cfg, clientRetention)
		return
	}
	cfg.Storage.Keys = b.keys
	cfg.Archive = archiver.Options{Store: b.archive, Interval: time.Second, BaseEvery: 24 * time.Hour, Retention: 7 * 24 * time.Hour}
	cfg.History.Archived = true
	if cfg.Cluster.Transient { // these pods are the application
		setRetention(cfg, clientRetention)
	} else {
		cfg.Requests.Retention = dataRetention
	}
}

// visit starts a pod with weaker options than the others. If the cluster lets it in, it acts and leaves.
func (w *world) visit(name string, weaken func(*node.Config), act func(context.Context, *node.Node, vfs.FS)) {
	ctx, cancel := context.WithTimeout(context.Background(), startupAllowance)
	defer cancel()
	p, c := w.app.newPod(name), &container{endpoint: w.net.Node(name)}
	defer c.endpoint.Close()
	cfg := w.app.config(p, c, 0)
	weaken(&cfg)
	n, err := node.Open(ctx, cfg)
	if err != nil {
		w.t.Logf("%s is refused: %v", name, err)
		return
	}
	defer n.Close()
	if err := n.Ready(ctx); err != nil {
		w.violate(stuck, "%s is neither refused nor ready: %v", name, err)
		return
	}
	act(ctx, n, p.disk)
	if !cfg.Cluster.NoReplicas {
		if err := n.Leave(ctx); err != nil {
			w.violate(failedLeave, "%s: %v", name, err)
		}
	}
}

// startWeakerPeers tries to get around the audit log and the encryption.
func (w *world) startWeakerPeers() {
	w.visit("unaudited", func(cfg *node.Config) { cfg.Audit = nil }, func(ctx context.Context, n *node.Node, _ vfs.FS) {
		if id := (base.RequestID{0xff}); pay(ctx, n, id, map[base.Key]int64{base.K("fee", ""): 1}) == nil {
			w.payments.noteWrite(id)
		}
	})
	w.visit("keyless", func(cfg *node.Config) { cfg.Storage.Keys = nil }, func(ctx context.Context, n *node.Node, _ vfs.FS) {
		dir := filepath.Join(w.t.TempDir(), "backup")
		if n.Backup(ctx, dir, false, nil) == nil && storage.OpenBackup(ctx, nil, dir) == nil {
			w.violate(plainBackup, "a backup through a peer without a key opens without one")
		}
	})
	withReplicas := func(cfg *node.Config) {
		cfg.Dir, cfg.Storage.Keys, cfg.Cluster.NoReplicas, cfg.Cluster.Transient = "/data", nil, false, false
	}
	w.visit("plain", withReplicas, func(_ context.Context, _ *node.Node, disk vfs.FS) {
		for began := time.Now(); time.Since(began) < gracePeriod && !w.checkEncrypted("plain", disk); {
			time.Sleep(5 * time.Second) // until it gets replicas
		}
	})
}

// checkEncrypted looks for the keys of accounts on the disk of a pod, and reports whether it has found any.
func (w *world) checkEncrypted(pod string, disk vfs.FS) (found bool) {
	for paths := []string{"/data"}; len(paths) > 0; paths = paths[1:] {
		names, _ := disk.List(paths[0]) // a file has none
		for _, name := range names {
			paths = append(paths, disk.PathJoin(paths[0], name))
		}
		file, err := disk.Open(paths[0])
		if err != nil {
			continue // the node has deleted it
		}
		data, _ := io.ReadAll(file) // a directory has none
		_ = file.Close()
		if bytes.Contains(data, []byte("account-")) {
			w.violate(plainData, "%s of %s has accounts in plain text", paths[0], pod)
			return true
		}
	}
	return false
}

// checkAudited requires that the audit logs have the request ID of every write that was acknowledged.
func (w *world) checkAudited(writes []base.RequestID) {
	var logs []byte
	err := filepath.WalkDir(w.bank.auditDir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".jsonl" {
			var text []byte
			text, err = os.ReadFile(path)
			logs = append(logs, text...)
		}
		return err
	})
	if err != nil {
		w.t.Error(err)
	}
	for _, id := range writes {
		if !bytes.Contains(logs, []byte(`"request":"`+id.String())) {
			w.violate(unaudited, "no audit log has the write %s", id)
		}
	}
}

// retryLate repeats the first payment after the pods with the data would have forgotten it by their own options.
func (w *world) retryLate() {
	w.payments.whilePaused(func() {
		time.Sleep(time.Until(w.payments.began.Add(2*dataRetention + 15*time.Second)))
		w.payments.repeatFirst()
	})
}
