package archiver

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"iter"
	"sync"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/cryptfs"
	"github.com/distributedcache/cache/storage"
)

const (
	// fetchObjects bounds the objects that are read ahead. Most segments are small, so their cost is the store's latency.
	fetchObjects = 32
	// fetchBytes bounds the total size of the objects that are read ahead.
	fetchBytes = 8 << 20
	// fetchParts is how many parts of a base are read ahead.
	fetchParts = 4
)

// fetch yields the results of get(0) to get(n-1) in order, while the following calls run in parallel. size returns the bytes that
// a call counts against fetchBytes. fetch continues after an error. All calls of get have returned when the loop ends.
func fetch[T any](ctx context.Context, n int, size func(int) int64, get func(context.Context, int) (T, error)) iter.Seq2[T, error] {
	type result struct {
		value T
		err   error
	}
	return func(yield func(T, error) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		var results [fetchObjects]chan result
		started, bytes := 0, int64(0)
		for i := range n {
			for ; started < n && started-i < fetchObjects && (started-i < 2 || bytes+size(started) <= fetchBytes); started++ {
				index, done := started, make(chan result, 1)
				results[index%fetchObjects], bytes = done, bytes+size(index)
				running.Go(func() {
					value, err := get(ctx, index)
					done <- result{value, err}
				})
			}
			r := <-results[i%fetchObjects]
			if ctx.Err() != nil { // a store may ignore the context
				r = result{err: base.ContextEndedError(ctx)}
			}
			if bytes -= size(i); !yield(r.value, r.err) {
				return
			}
		}
	}
}

// openReader is like NewReader, but first lists the keyrings again. Listing a long log takes minutes, so the newest segments in l may
// use a key that is newer than l.Keyrings.
func openReader(ctx context.Context, store base.ObjectStore, l *Lineage, keys cryptfs.Provider) (_ *Reader, err error) {
	l.Keyrings, err = objects{store}.keyrings(ctx, l.ID)
	return NewReader(store, l, keys), err
}

// download yields the stored form of each segment, and reads ahead.
func (o objects) download(ctx context.Context, list []Segment) iter.Seq2[[]byte, error] {
	return fetch(ctx, len(list), func(i int) int64 { return list[i].Bytes }, func(ctx context.Context, i int) ([]byte, error) {
		return o.get(ctx, list[i].Name)
	})
}

// segments yields the changes of each segment in turn. It downloads ahead but decodes one segment at a time, because a segment can
// be a hundred times larger after decompression.
func (r *Reader) segments(ctx context.Context, list []Segment) iter.Seq2[[]storage.Change, error] {
	return func(yield func([]storage.Change, error) bool) {
		rest := list
		for data, err := range r.ring.objects.download(ctx, list) {
			var changes []storage.Change
			if err == nil {
				changes, err = r.decodeSegment(ctx, rest[0], data)
			}
			rest = rest[1:]
			if !yield(changes, err) {
				return
			}
		}
	}
}

// streams calls read with the snapshot stream of each shard of a base, and compares the result with the manifest.
func (r *Reader) streams(ctx context.Context, b Base, m *Manifest, read func(base.ShardID, io.Reader) (storage.StreamInfo, error)) error {
	return r.section(ctx, b, baseSection{streams: m.Streams, endPart: m.Parts}, read)
}

// baseSection locates consecutive streams in the parts of a base.
type baseSection struct {
	streams   []Stream
	firstPart int
	endPart   int   // exclusive
	skip      int64 // bytes of the first part that precede the streams
}

// section is like streams, but reads only the streams that at selects.
func (r *Reader) section(ctx context.Context, b Base, at baseSection, read func(base.ShardID, io.Reader) (storage.StreamInfo, error)) error {
	next, stop := iter.Pull2(fetch(ctx, at.endPart-at.firstPart, func(int) int64 { return fetchBytes / fetchParts }, func(ctx context.Context, i int) ([]byte, error) {
		return r.Read(ctx, b.Part(at.firstPart+i))
	}))
	defer stop()
	parts := &partsReader{next: next}
	_, _ = io.CopyN(io.Discard, parts, at.skip) // after a failure, the first stream fails too
	for _, s := range at.streams {
		info, err := read(s.Shard, io.LimitReader(parts, s.Bytes))
		if parts.err != nil {
			return parts.err
		}
		if err == nil && (int64(info.Entries) != s.Entries || hex.EncodeToString(info.Digest[:]) != s.Digest) {
			err = fmt.Errorf("%w: the contents differ from the manifest", base.ErrCorrupt)
		}
		if err != nil {
			return fmt.Errorf("base backup %s, shard %d: %w", b.Name, s.Shard, err)
		}
	}
	return nil
}

// partsReader concatenates the parts of a base.
type partsReader struct {
	next func() ([]byte, error, bool)
	rest []byte
	err  error // the error of reading a part; the stream's decoder would misreport it as a corrupt stream
}

// Read implements io.Reader.
func (p *partsReader) Read(buf []byte) (int, error) {
	for more := true; len(p.rest) == 0 && p.err == nil; {
		if p.rest, p.err, more = p.next(); !more {
			return 0, io.EOF
		}
	}
	if p.err != nil {
		return 0, p.err
	}
	n := copy(buf, p.rest)
	p.rest = p.rest[n:]
	return n, nil
}
