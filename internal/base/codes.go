package base

import "errors"

// Code identifies a sentinel error in messages between processes. A code never changes and is never reused. New codes are added at
// the end.
type Code uint8

const (
	// CodeNone is the code of an error that matches no sentinel. An unknown code from a newer node is treated the same way.
	CodeNone Code = 0
	// NumCodes is the code that the next sentinel gets.
	NumCodes Code = 22

	codeIndeterminate Code = 8
)

// sentinels lists the sentinel of each code. CodeNone and unknown codes map to ErrUnavailable, the least specific sentinel, which
// only tells the caller to retry later or on another node.
func sentinels() [NumCodes]error {
	return [NumCodes]error{
		CodeNone:          ErrUnavailable,
		1:                 ErrNotFound,
		2:                 ErrVersionMismatch,
		3:                 ErrConflict,
		4:                 ErrRequestReused,
		5:                 ErrUnauthenticated,
		6:                 ErrPermission,
		7:                 ErrUnavailable,
		codeIndeterminate: ErrIndeterminate,
		9:                 ErrOverloaded,
		10:                ErrQuota,
		11:                ErrNoSpace,
		12:                ErrTooLarge,
		13:                ErrCorrupt,
		14:                ErrInvalid,
		15:                ErrClosed,
		16:                ErrAuditUnavailable,
		17:                ErrInUse,
		18:                ErrRemoved,
		19:                ErrDecode,
		20:                ErrBounds,
		21:                ErrTooOld,
	}
}

// Err returns the sentinel of the code.
func (c Code) Err() error {
	if c >= NumCodes {
		c = CodeNone
	}
	return sentinels()[c]
}

// CodeOf returns the code of the sentinel that err matches, or CodeNone. An error that matches several gets the lowest of their codes,
// except that ErrIndeterminate takes precedence: a caller must never miss that a write may have been applied.
func CodeOf(err error) Code {
	if errors.Is(err, ErrIndeterminate) {
		return codeIndeterminate
	}
	for c, sentinel := range sentinels() {
		if Code(c) != CodeNone && errors.Is(err, sentinel) {
			return Code(c)
		}
	}
	return CodeNone
}

// RemoteError is an error that came from another process. It holds the sentinel that the original error matched, which is never nil,
// its message and, if the original was a WireDetailer, its details.
type RemoteError struct {
	Sentinel error
	Text     string
	Kind     uint8  // identifies the format of Details; 0 if there are none
	Details  []byte // the details of a WireDetailer
}

// WireDetailer is implemented by errors that carry additional details to another process, where they arrive in a RemoteError. Each
// implementing type has its own nonzero kind.
type WireDetailer interface {
	WireDetails() (kind uint8, details []byte)
}

// Error returns the message of the original error.
func (e *RemoteError) Error() string {
	if e.Text == "" {
		return e.Sentinel.Error()
	}
	return e.Text
}

// Unwrap returns the sentinel.
func (e *RemoteError) Unwrap() error { return e.Sentinel }

// WireDetails returns the received details, so that they survive if the error is forwarded to a third node.
func (e *RemoteError) WireDetails() (kind uint8, details []byte) { return e.Kind, e.Details }
