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

// killOrphans kills what a command has left running. A test program that panics or times out does not stop its servers.
func killOrphans(cmd *exec.Cmd) {
	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // fails if nothing is left
	}
}
