package base

import (
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/distributedcache/cache/internal/base/wire"
)

// errorFormat is the version of what AppendError writes.
const errorFormat = 1

// Size limits of an encoded error. Longer texts are truncated. Longer details are dropped, because partial details are useless.
const (
	maxErrorTextBytes    = 1024
	maxErrorNameBytes    = 255 // for the names of the operation and the node
	maxErrorDetailsBytes = 4096
)

// The parts that an encoded error may have.
const (
	errorHasError = 1 << iota
	errorHasVersion
	errorHasDetails

	errorParts = errorHasError | errorHasVersion | errorHasDetails
)

// AppendError appends err, which is not nil, in the form that DecodeError
// reads: the code of its sentinel, its text, the fields of the *Error and the
// *VersionError in it, and the details of a WireDetailer.
func AppendError(buf []byte, err error) []byte {
	var outer *Error
	var version *VersionError
	var detailer WireDetailer
	var parts, kind byte
	var details []byte
	cause := err
	if errors.As(err, &outer) {
		parts |= errorHasError
		if outer.Err != nil {
			cause = outer.Err
		}
	}
	if errors.As(err, &version) {
		parts |= errorHasVersion
	}
	if errors.As(err, &detailer) {
		if kind, details = detailer.WireDetails(); kind != 0 && len(details) <= maxErrorDetailsBytes {
			parts |= errorHasDetails
		}
	}
	buf = append(buf, errorFormat, byte(CodeOf(err)), parts)
	buf = appendText(buf, cause.Error(), maxErrorTextBytes)
	if parts&errorHasError != 0 {
		buf = appendErrorFields(buf, outer)
	}
	if parts&errorHasVersion != 0 {
		buf = appendKey(buf, version.Key)
		buf = binary.AppendUvarint(buf, uint64(version.Want))
		buf = binary.AppendUvarint(buf, uint64(version.Have))
	}
	if parts&errorHasDetails != 0 {
		buf = append(buf, kind)
		buf = wire.AppendBytes(buf, details)
	}
	return buf
}

func appendErrorFields(buf []byte, e *Error) []byte {
	buf = appendText(buf, e.Op, maxErrorNameBytes)
	buf = appendKey(buf, e.Key)
	buf = binary.AppendVarint(buf, int64(e.Shard))
	buf = appendText(buf, e.Node, maxErrorNameBytes)
	buf = append(buf, byte(e.Outcome))
	buf = binary.AppendVarint(buf, int64(e.RetryAfter))
	return append(buf, e.RequestID[:]...)
}

func appendText(buf []byte, s string, limit int) []byte {
	if len(s) > limit {
		s = strings.ToValidUTF8(s[:limit], "")
	}
	return wire.AppendString(buf, s)
}

func appendKey(buf []byte, k Key) []byte {
	buf = appendText(buf, k.Primary, MaxPrimaryBytes)
	return appendText(buf, k.Secondary, MaxSecondaryBytes)
}

// DecodeError decodes an error that AppendError wrote. The result err matches the same sentinel, and errors.As finds an *Error, a
// *VersionError or a *RemoteError in it if the original had the corresponding part. If data is malformed or has an unknown format, fault
// is an error that wraps ErrInvalid. The results do not alias data.
func DecodeError(data []byte) (err, fault error) {
	r := wire.NewReader(data)
	format, code, parts := r.Byte(), Code(r.Byte()), r.Byte()
	if format != errorFormat || parts&^errorParts != 0 {
		r.Fail("unknown format")
	}
	remote := &RemoteError{Sentinel: code.Err(), Text: r.String(maxErrorTextBytes)}
	var cause error = remote
	var outer *Error
	if parts&errorHasError != 0 {
		outer = readErrorFields(r)
	}
	if parts&errorHasVersion != 0 {
		version := &VersionError{Key: readKey(r)}
		version.Want, version.Have = Version(r.Uvarint()), Version(r.Uvarint())
		cause = version
	}
	if parts&errorHasDetails != 0 {
		remote.Kind = r.Byte()
		remote.Details = []byte(r.String(maxErrorDetailsBytes))
		cause = remote
	}
	if r.Close() != nil || (parts&errorHasDetails != 0 && remote.Kind == 0) {
		return nil, fmt.Errorf("%w: malformed error from another node", ErrInvalid)
	}
	if cause == error(remote) && remote.Kind == 0 && remote.Text == remote.Sentinel.Error() {
		cause = remote.Sentinel
	}
	if outer != nil {
		outer.Err = cause
		return outer, nil
	}
	return cause, nil
}

func readKey(r *wire.Reader) Key {
	return Key{Primary: r.String(MaxPrimaryBytes), Secondary: r.String(MaxSecondaryBytes)}
}

func readErrorFields(r *wire.Reader) *Error {
	e := &Error{Op: r.String(maxErrorNameBytes), Key: readKey(r), Shard: int(readVarint(r)), Node: r.String(maxErrorNameBytes)}
	e.Outcome = Outcome(r.Byte())
	if e.Outcome > OutcomeApplied { // an outcome that only a newer node knows
		e.Outcome = OutcomeUnknown
	}
	e.RetryAfter = time.Duration(readVarint(r))
	r.Fixed(e.RequestID[:])
	return e
}

// readVarint reads what binary.AppendVarint wrote.
func readVarint(r *wire.Reader) int64 {
	v := r.Uvarint()
	return int64(v>>1) ^ -int64(v&1)
}
