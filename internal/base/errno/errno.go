package errno

import (
	"errors"
	"runtime"
	"slices"
	"syscall"
)

// Is reports whether err matches one of the POSIX errors in targets, or its equivalent on this operating system.
func Is(err error, targets ...syscall.Errno) bool {
	if err == nil {
		return false
	}
	for _, target := range targets {
		if errors.Is(err, target) || runtime.GOOS == "windows" && isOnWindows(err, target) {
			return true
		}
	}
	return false
}

func isOnWindows(err error, target syscall.Errno) bool {
	return slices.ContainsFunc(onWindows(target), func(code syscall.Errno) bool { return errors.Is(err, code) })
}

// onWindows returns the Windows error codes that correspond to a POSIX error. They are numbers because package syscall names few of them.
func onWindows(posix syscall.Errno) []syscall.Errno {
	return map[syscall.Errno][]syscall.Errno{
		syscall.EBUSY:        {32, 33},       // ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION
		syscall.EDQUOT:       {1295},         // ERROR_DISK_QUOTA_EXCEEDED
		syscall.EILSEQ:       {123},          // ERROR_INVALID_NAME
		syscall.EIO:          {23, 30, 1117}, // ERROR_CRC, ERROR_READ_FAULT, ERROR_IO_DEVICE
		syscall.ELOOP:        {1921},         // ERROR_CANT_RESOLVE_FILENAME
		syscall.EMFILE:       {4, 10024},     // ERROR_TOO_MANY_OPEN_FILES, WSAEMFILE
		syscall.ENAMETOOLONG: {206},          // ERROR_FILENAME_EXCED_RANGE
		syscall.ENOMEM:       {8, 14, 1450},  // ERROR_NOT_ENOUGH_MEMORY, ERROR_OUTOFMEMORY, ERROR_NO_SYSTEM_RESOURCES
		syscall.ENOSPC:       {39, 112},      // ERROR_HANDLE_DISK_FULL, ERROR_DISK_FULL
		syscall.ENOTDIR:      {267},          // ERROR_DIRECTORY
		syscall.EROFS:        {19},           // ERROR_WRITE_PROTECT

		syscall.EADDRINUSE:    {10048},       // WSAEADDRINUSE
		syscall.EADDRNOTAVAIL: {10049},       // WSAEADDRNOTAVAIL
		syscall.EAFNOSUPPORT:  {10047},       // WSAEAFNOSUPPORT
		syscall.ECONNREFUSED:  {1225, 10061}, // ERROR_CONNECTION_REFUSED, WSAECONNREFUSED
		syscall.ECONNRESET:    {64, 10054},   // ERROR_NETNAME_DELETED, WSAECONNRESET
		syscall.ENETUNREACH:   {1231, 10051}, // ERROR_NETWORK_UNREACHABLE, WSAENETUNREACH
		syscall.EPIPE:         {109, 10053},  // ERROR_BROKEN_PIPE, WSAECONNABORTED
	}[posix]
}
