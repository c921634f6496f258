//go:build !unix

package childprocess

import (
	"errors"
	"syscall"
)

// ownGroup is for systems with Suspend.
func ownGroup() *syscall.SysProcAttr { return nil }

// Suspend is not known on this system.
func (p *Process[Q, A]) Suspend() error { return errors.ErrUnsupported }

// Resume is not known on this system.
func (p *Process[Q, A]) Resume() error { return errors.ErrUnsupported }
