package archiver

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/backoff"
	"github.com/distributedcache/cache/internal/base/poison"
	"github.com/distributedcache/cache/storage"
)

const (
	// partRetryTime is how long the upload of a part is retried before the base, which may have taken hours, is abandoned.
	partRetryTime = 5 * time.Minute
	// maxBaseDelay bounds the delay between failed attempts at a base.
	maxBaseDelay = 5 * time.Minute
	// pruneInterval is how often old objects are deleted, in addition to after each base.
	pruneInterval = time.Hour
	// keysInterval is how often the archiving node checks whether nodes have joined or changed their master keys.
	keysInterval = 30 * time.Second
	// maxKeyringAge is the age at which the current keyring is replaced before the next base is taken.
	maxKeyringAge = time.Hour
)

// keepBases uploads bases when they are due, and prunes the lineage.
func (s *session) keepBases(ctx context.Context) {
	nextPrune, pruneFailures := time.Now().Add(pruneInterval), 0
	var tried, retry time.Time
	for failures := 0; ctx.Err() == nil; backoff.Sleep(ctx, pollInterval) {
		p := s.state()
		prune := !time.Now().Before(nextPrune)
		due := !p.hasBase() || p.baseRequested() || s.source.Now().Time().Sub(p.base.Newest.Time()) >= s.opts.BaseEvery
		if p.since != 0 && due && (time.Now().After(retry) || p.requested.After(tried)) {
			tried = time.Now()
			if s.report(ctx, taskBase, s.uploadBase(ctx)) {
				failures, prune = 0, true
			} else {
				retry = time.Now().Add(backoff.Delay(time.Second, maxBaseDelay, failures))
				failures++
			}
		}
		switch {
		case !prune:
		case s.report(ctx, taskPrune, s.prune(ctx)):
			nextPrune, pruneFailures = time.Now().Add(pruneInterval), 0
		default: // retry soon, because only a successful run clears the alert
			nextPrune = time.Now().Add(backoff.Delay(time.Second, pruneInterval, pruneFailures))
			pruneFailures++
		}
	}
}

// RequestBase requests a base backup that begins after the given time, and reports whether such a base is complete. Repeated calls
// with the same time cause only one base.
func (a *Archiver) RequestBase(after time.Time) (done bool) {
	if s := a.current(); s != nil {
		s.update(func(p *progress) {
			if after.After(p.requested) && !after.After(time.Now()) {
				p.requested = after
			}
			done = p.hasBase() && p.baseBegan.After(after)
		})
	}
	return done
}

// checkPlaintext decides whether this node may upload unencrypted objects, and records a refusal in noPlaintext. If the other nodes
// do not respond, the previous decision remains in force.
func (s *session) checkPlaintext(ctx context.Context) (err error) {
	if current, _ := s.ring.currentKey(); current == 0 {
		err = s.source.AllowPlaintext(ctx)
	}
	if err == nil {
		s.noPlaintext.Store(nil)
	} else if errors.Is(err, base.ErrInvalid) {
		s.noPlaintext.Store(&err)
	}
	return err
}

// guardPlaintext repeats checkPlaintext regularly, and every second for a while after the members have changed.
func (s *session) guardPlaintext(ctx context.Context) {
	nodes, changed, checked := s.source.Nodes(), time.Now(), time.Now()
	for backoff.Sleep(ctx, time.Second) {
		if now := s.source.Nodes(); !slices.Equal(now, nodes) {
			nodes, changed = now, time.Now()
		}
		if time.Since(changed) < keysInterval || time.Since(checked) >= keysInterval {
			_ = s.checkPlaintext(ctx) // the next upload reports a refusal
			checked = time.Now()
		}
	}
}

// keepKeys keeps the lineage readable with the master key of every node.
func (s *session) keepKeys(ctx context.Context) {
	for s.ring.provider != nil && backoff.Sleep(ctx, keysInterval) {
		var err error
		if masters, complete := s.source.MasterKeys(ctx); s.ring.lacks(masters.Others) {
			err = s.writeKeyring(ctx, masters, complete)
		}
		s.report(ctx, taskKeys, err)
	}
}

// bases returns the complete bases of a lineage, oldest first.
func (o objects) bases(ctx context.Context, lineage string) (bases []Base, _ error) {
	err := o.each(ctx, lineage+basesDir, func(info base.ObjectInfo) bool {
		if b, ok := parseBase(info.Name); ok {
			bases = append(bases, b)
		}
		return true
	})
	return bases, err
}

// uploadBase streams a backup into the store.
func (s *session) uploadBase(ctx context.Context) error {
	before := s.state()
	from := before.since
	if before.baseRequested() { // a requested base must begin after everything that a second writer has uploaded
		from = max(from, s.source.Now())
	}
	if err := s.waitForVersion(ctx, from); err != nil {
		return err
	}
	if s.ring.provider != nil && s.ring.age() >= maxKeyringAge { // so that no lifecycle rule expires the keyring long before the base
		if err := s.shareKeys(ctx); err != nil {
			return err
		}
	}
	began, id := time.Now(), s.source.Identity()
	w := &partWriter{ctx: ctx, s: s, base: Base{From: s.state().at}} // read before the snapshot, which so has all changes up to From
	m := Manifest{DataFormat: storage.FormatVersion, Created: began.UTC(), Node: id.NodeID, Cluster: id.ClusterID, Shards: id.Shards, Splittable: id.Splittable}
	m.Feed = s.feed.Load()
	if err := w.export(&m); err != nil {
		return err
	}
	if err := s.waitForVersion(ctx, w.base.Newest); err != nil {
		return err
	}
	plain, err := json.Marshal(m)
	if err == nil {
		err = w.upload(w.base.Name, plain)
	}
	if err != nil {
		return err
	}
	s.update(func(p *progress) {
		p.base, p.baseBegan = w.base, began
		if before.baseRequested() && p.damagedAt.Before(before.requested) { // the operator requested this base after the loss
			p.damage = ""
		}
	})
	s.Learn(Position{Base: w.base.Newest})
	s.logger.Info("uploaded a base backup to the archive", "base", w.base.Name, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// partWriter splits the shard streams of a base into parts of objectBytes, and uploads them.
type partWriter struct {
	ctx   context.Context
	s     *session
	base  Base
	buf   []byte
	parts int
}

// export takes a snapshot, uploads its parts, and describes them in m.
func (w *partWriter) export(m *Manifest) error {
	_ = w.s.source.Tick(w.ctx) // if it fails, the base of an idle cache is dated a little earlier
	from, newest, done, err := w.s.source.Snapshot(w.ctx)
	if err != nil {
		return err
	}
	defer done()
	w.base.Newest = max(newest, w.base.From)
	w.base.Name = w.s.withWriterID(w.s.prefix + basesDir + rangeName(w.base.From, w.base.Newest))
	for i := range m.Shards + 1 {
		shard := streamShard(i, m.Shards)
		info, err := from.Export(w.ctx, shard, w)
		if err != nil {
			return err
		}
		m.Streams = append(m.Streams, Stream{Shard: shard, Bytes: int64(info.StreamBytes), Entries: int64(info.Entries), Digest: hex.EncodeToString(info.Digest[:])})
	}
	err = w.flush()
	m.Parts = w.parts
	return err
}

// Write implements io.Writer.
func (w *partWriter) Write(p []byte) (written int, _ error) {
	for written < len(p) {
		if len(w.buf) == objectBytes {
			if err := w.flush(); err != nil {
				return written, err
			}
		}
		n := min(len(p)-written, objectBytes-len(w.buf))
		w.buf, written = append(w.buf, p[written:written+n]...), written+n
	}
	return written, nil
}

func (w *partWriter) flush() error {
	err := w.upload(w.base.Part(w.parts), w.buf)
	w.buf, w.parts = poison.Reset(w.buf), w.parts+1
	return err
}

// upload uploads a part or the manifest, and retries for up to partRetryTime while the store is unavailable.
func (w *partWriter) upload(name string, plain []byte) error {
	data, err := w.s.encode(name, header{}, plain)
	if err != nil {
		return err
	}
	for began := time.Now(); ; {
		if since := w.s.state().since; since == 0 || since > w.base.From {
			return fmt.Errorf("%w: the archive missed changes during the base backup", base.ErrUnavailable)
		}
		err := w.s.putEncoded(w.ctx, name, data)
		if !errors.Is(err, base.ErrUnavailable) || time.Since(began) > partRetryTime {
			return err
		}
		if w.s.report(w.ctx, taskBase, err); !backoff.Sleep(w.ctx, maxRetryDelay) {
			return err
		}
	}
}
