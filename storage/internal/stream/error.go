package stream

import (
	"fmt"

	"github.com/distributedcache/cache/internal/base"
)

const (
	partHeader  = "header"
	partBlock   = "block"
	partTrailer = "trailer"
)

// place is a location in the stream, for error messages.
type place struct {
	part   string
	block  int64 // the block number, from 0
	offset int64 // of the first byte of the part
}

// corrupt returns the error for a corrupt stream.
func (p place) corrupt(format string, args ...any) error {
	return p.fault(base.ErrCorrupt, format, args)
}

// invalid returns the error for an intact stream that this version cannot read.
func (p place) invalid(format string, args ...any) error {
	return p.fault(base.ErrInvalid, format, args)
}

func (p place) fault(kind error, format string, args []any) error {
	part := p.part
	if part == partBlock {
		part = fmt.Sprintf("block %d", p.block)
	}
	return fmt.Errorf("%w: shard stream: %s at byte %d: %s", kind, part, p.offset, fmt.Sprintf(format, args...))
}
