package redis

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/distributedcache/cache"
)

// sharesState reports whether cursors and loaded scripts are stored under serverPrefix. A single
// server has no need to, and version 0.2.0 would list them as Redis keys.
func (s *Server) sharesState() bool { return s.finalized() && len(s.cache.Members()) > 1 }

// sharingError returns the error that a client gets if a write under serverPrefix ended with err.
// If a retry cannot help, the client gets none and continues with this server's memory.
func (s *Server) sharingError(what string, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cache.ErrNoSpace), errors.Is(err, cache.ErrTooLarge), errors.Is(err, cache.ErrStandby):
		s.log.Debug("Redis state is known only to this server", "kind", what, "error", err)
		return nil
	case errors.Is(err, cache.ErrIndeterminate): // the client's data is unchanged in any case
		return fmt.Errorf("%w: the %s was not stored in time; retry the command", cache.ErrUnavailable, what)
	}
	return err
}

// appendField appends a field with its length.
func appendField(b, field []byte) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(field))), field...)
}

// cutField undoes appendField. The results point into b.
func cutField(b []byte) (field, rest []byte, ok bool) {
	const lengthBytes = 4
	if len(b) < lengthBytes {
		return nil, nil, false
	}
	size, rest := binary.BigEndian.Uint32(b), b[lengthBytes:]
	if uint64(size) > uint64(len(rest)) {
		return nil, nil, false
	}
	return rest[:size], rest[size:], true
}
