//go:build !unix

package childprocess

import (
	"errors"
	"syscall"
)

// ownProcessGroup returns nil, the default process attributes. A child needs its own process group only on Unix, where it can be
// suspended.
func ownProcessGroup() *syscall.SysProcAttr { return nil }

// Suspend returns errors.ErrUnsupported on this operating system.
func (p *Process[Q, A]) Suspend() error { return errors.ErrUnsupported }

// Resume returns errors.ErrUnsupported on this operating system.
func (p *Process[Q, A]) Resume() error { return errors.ErrUnsupported }
