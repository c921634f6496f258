//go:build unix

package main

import (
	"bytes"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"
)

func TestFailedRowLeavesNoServer(t *testing.T) {
	dir := t.TempDir()
	pipe := filepath.Join(dir, "pipe")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}
	// The pipe ends when the last process that holds it has ended.
	ended := make(chan error, 1)
	go func() {
		f, err := os.Open(pipe)
		if err == nil {
			_, err = io.Copy(io.Discard, f)
			_ = f.Close()
		}
		ended <- err
	}()
	e := &executor{checkout: checkout{root: dir}}
	var log bytes.Buffer
	if err := e.runLimited(t.Context(), time.Minute, dir, nil, &log, "sh", "-c", "exec >pipe 2>&1; sleep 60 & exit 2"); err == nil {
		t.Fatal("the row has not failed")
	}
	select {
	case err := <-ended:
		if err != nil {
			t.Fatal(err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the row's background process is still running")
	}
}
