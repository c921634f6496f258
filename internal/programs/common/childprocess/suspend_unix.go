//go:build unix

package childprocess

import "syscall"

// ownProcessGroup returns attributes that start a child in its own process group. If the parent exits while the child is
// suspended, the kernel then sends the child SIGHUP and SIGCONT, which terminates it.
func ownProcessGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Suspend pauses the process until Resume is called. A suspended process does not respond to requests.
func (p *Process[Q, A]) Suspend() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume lets a suspended process continue.
func (p *Process[Q, A]) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
