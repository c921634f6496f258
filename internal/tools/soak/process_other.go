//go:build !unix

package main

import "os/exec"

// endWithChildren does nothing on systems without process groups.
func endWithChildren(*exec.Cmd) {}

// killOrphans does nothing on systems without process groups.
func killOrphans(*exec.Cmd) {}
