//go:build !linux

package server

import (
	"errors"
	"syscall"
)

// poller exists only on Linux. Elsewhere a suspended connection keeps its goroutine, which reads
// from it.
type poller struct{}

func openPoller(func(id int64, gone bool)) (*poller, error) { return nil, errors.ErrUnsupported }

func (*poller) watch(syscall.RawConn, int64) bool  { return false }
func (*poller) rearm(syscall.RawConn, int64, bool) {}
func (*poller) forget(syscall.RawConn)             {}
func (*poller) close()                             {}

func hungUp(syscall.RawConn) bool   { return false }
func wasReset(syscall.RawConn) bool { return false }
func readable(syscall.RawConn) bool { return false }
