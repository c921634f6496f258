// Package errno recognizes the errors of system calls on every system.
//
// On Windows, syscall.ENOSPC and similar constants are values that Go invented, and no system call returns them. Production code
// therefore passes them to Is in this package, never to errors.Is. A test in internal/test/arch enforces that.
package errno
