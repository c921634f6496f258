//go:build unix

package main

import (
	"os/exec"
	"syscall"
	"time"
)

// endWithChildren makes the end of a command's context kill the servers that it has started too.
func endWithChildren(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 10 * time.Second
}
