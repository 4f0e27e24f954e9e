//go:build !linux

package server

import (
	"syscall"
	"time"
)

func limitUnacknowledged(syscall.RawConn, time.Duration) {}

func limitBackoff(syscall.RawConn, time.Duration) bool { return false }
