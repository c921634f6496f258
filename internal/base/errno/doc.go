// Package errno recognizes the errors of system calls on every system.
//
// On Windows syscall.ENOSPC and its like are numbers that Go has made up, and no call returns them. So the product never passes
// them to errors.Is, but to Is of this package; internal/test/arch checks that.
package errno
