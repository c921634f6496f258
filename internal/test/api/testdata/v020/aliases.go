// Package cache runs the Lock and the Loader of release 0.2.0 against the current stores. lock.go and loader.go are exact
// copies from that release and must never change. This file supplies the names that they use.
package cache

import (
	"fmt"

	current "github.com/distributedcache/cache"
)

type (
	Cache      = current.Cache
	Item       = current.Item
	Key        = current.Key
	Op         = current.Op
	ReadOption = current.ReadOption
	RequestID  = current.RequestID
	Store      = current.Store
	Version    = current.Version
	Watcher    = current.Watcher
)

var (
	AnyVersion         = current.AnyVersion
	CheckOp            = current.CheckOp
	DeleteOp           = current.DeleteOp
	ErrClosed          = current.ErrClosed
	ErrConflict        = current.ErrConflict
	ErrIndeterminate   = current.ErrIndeterminate
	ErrNotFound        = current.ErrNotFound
	ErrUnavailable     = current.ErrUnavailable
	ErrVersionMismatch = current.ErrVersionMismatch
	EventCurrent       = current.EventCurrent
	EventPut           = current.EventPut
	IfAbsent           = current.IfAbsent
	IfPresent          = current.IfPresent
	IfVersion          = current.IfVersion
	Independent        = current.Independent
	K                  = current.K
	KeysOnly           = current.KeysOnly
	Limit              = current.Limit
	NewRequestID       = current.NewRequestID
	OneKey             = current.OneKey
	Primary            = current.Primary
	PutOp              = current.PutOp
	Retryable          = current.Retryable
	Reverse            = current.Reverse
	Snapshot           = current.Snapshot
	TTL                = current.TTL
	WithRequestID      = current.WithRequestID
)

type Session struct {
	*current.Session
	node *Cache
}

func refused(op string, key Key, cause error) error {
	return &current.Error{Op: op, Key: key, Shard: -1, Outcome: current.OutcomeNotApplied, Err: cause}
}

func invalidf(format string, args ...any) error { return fmt.Errorf(format, args...) }

func errNilContext() error { return current.ErrInvalid }
