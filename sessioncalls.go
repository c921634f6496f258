package cache

import (
	"context"
	"iter"
)

// The receivers are values, so that both Session and *Session implement Store.

// Get is [Cache.Get]. It needs [MayRead] on the key.
func (s Session) Get(ctx context.Context, key Key, opts ...ReadOption) (Item, error) {
	return s.cache.Get(ctx, key, opts...)
}

// MultiGet is [Cache.MultiGet]. It needs [MayRead] on all keys.
func (s Session) MultiGet(ctx context.Context, keys []Key, opts ...ReadOption) ([]Item, error) {
	return s.cache.MultiGet(ctx, keys, opts...)
}

// RangeScan is [Cache.RangeScan]. It needs [MayRead] on all of r.
func (s Session) RangeScan(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Item, error] {
	return s.cache.RangeScan(ctx, r, opts...)
}

// Count is [Cache.Count]. It needs [MayRead] on all of r.
func (s Session) Count(ctx context.Context, r Range, opts ...ReadOption) (int64, error) {
	return s.cache.Count(ctx, r, opts...)
}

// Primaries is [Cache.Primaries]. It needs [MayRead] on all of r.
func (s Session) Primaries(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[string, error] {
	return s.cache.Primaries(ctx, r, opts...)
}

// Watch is [Cache.Watch]. It needs [MayRead] on all of r, and ends when it loses that.
func (s Session) Watch(ctx context.Context, r Range, opts ...ReadOption) iter.Seq2[Event, error] {
	return s.cache.Watch(ctx, r, opts...)
}

// Put is [Cache.Put]. It needs [MayWrite] on the key.
func (s Session) Put(ctx context.Context, key Key, value []byte, opts ...WriteOption) (Version, error) {
	return s.cache.Put(ctx, key, value, opts...)
}

// Add is [Cache.Add]. It needs [MayRead] and [MayWrite] on the key.
func (s Session) Add(ctx context.Context, key Key, delta int64, opts ...WriteOption) (int64, Version, error) {
	return s.cache.Add(ctx, key, delta, opts...)
}

// Touch is [Cache.Touch]. It needs [MayWrite] on the key.
func (s Session) Touch(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	return s.cache.Touch(ctx, key, opts...)
}

// Delete is [Cache.Delete]. It needs [MayWrite] on the key.
func (s Session) Delete(ctx context.Context, key Key, opts ...WriteOption) (Version, error) {
	return s.cache.Delete(ctx, key, opts...)
}

// DeleteRange is [Cache.DeleteRange]. It needs [MayWrite] on all of r.
func (s Session) DeleteRange(ctx context.Context, r Range, opts ...WriteOption) error {
	return s.cache.DeleteRange(ctx, r, opts...)
}

// MultiPut is [Cache.MultiPut]. It needs the permission for each operation.
func (s Session) MultiPut(ctx context.Context, ops []Op, opts ...TxOption) ([]Result, error) {
	return s.cache.MultiPut(ctx, ops, opts...)
}

// View is [Cache.View]. It needs [MayRead] on what fn reads.
func (s Session) View(ctx context.Context, fn func(tx *Tx) error, opts ...TxOption) error {
	return s.cache.View(ctx, fn, opts...)
}

// Update is [Cache.Update]. It needs the permission for each read and write of fn.
func (s Session) Update(ctx context.Context, fn func(tx *Tx) error, opts ...TxOption) (Version, error) {
	return s.cache.Update(ctx, fn, opts...)
}

// Outcome is [Cache.Outcome] for the session.
func (s Session) Outcome(ctx context.Context, id RequestID) (Outcome, Version, error) {
	return s.cache.Outcome(ctx, id)
}
