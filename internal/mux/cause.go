package mux

import (
	"context"
	"crypto/x509"
	"errors"
	"net"
	"os"
	"syscall"

	"github.com/distributedcache/cache/internal/base"
	"github.com/distributedcache/cache/internal/base/errno"
)

// CauseOf classifies an error of Dial. It returns "" for nil.
func CauseOf(err error) base.LinkCause {
	_, ofLookup := errors.AsType[*net.DNSError](err)
	_, ofHost := errors.AsType[x509.HostnameError](err)
	switch {
	case err == nil:
		return ""
	case errno.Is(err, syscall.EMFILE, syscall.ENFILE):
		return base.LinkNoDescriptors
	case ofLookup:
		return base.LinkNoName
	case errors.Is(err, ErrOtherNode):
		return base.LinkOtherNode
	case ofHost:
		return base.LinkOtherHost
	case errors.Is(err, ErrUntrusted):
		return base.LinkUntrusted
	case errors.Is(err, ErrRejected):
		return base.LinkRejected
	case errors.Is(err, ErrLargePackets):
		return base.LinkLargePackets
	case errors.Is(err, ErrStalled):
		return base.LinkStalled
	case errno.Is(err, syscall.ECONNREFUSED):
		return base.LinkRefused
	case isTimeout(err), errno.Is(err, syscall.ENETUNREACH, syscall.EHOSTUNREACH):
		return base.LinkSilent
	}
	return base.LinkFailed
}

func isTimeout(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, os.ErrDeadlineExceeded) || errno.Is(err, syscall.ETIMEDOUT)
}
