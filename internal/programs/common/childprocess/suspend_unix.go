//go:build unix

package childprocess

import "syscall"

// ownGroup has the system end a suspended process whose parent has ended: alone in its group it gets SIGHUP and SIGCONT.
func ownGroup() *syscall.SysProcAttr { return &syscall.SysProcAttr{Setpgid: true} }

// Suspend stops the process until Resume. Meanwhile it answers nothing.
func (p *Process[Q, A]) Suspend() error { return p.cmd.Process.Signal(syscall.SIGSTOP) }

// Resume has a suspended process go on.
func (p *Process[Q, A]) Resume() error { return p.cmd.Process.Signal(syscall.SIGCONT) }
