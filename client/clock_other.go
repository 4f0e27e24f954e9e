//go:build !linux && !darwin

package client

import "time"

// uptime is not available here, so the clock is the monotonic one.
func uptime() (_ time.Duration, ok bool) { return 0, false }
