package client

import (
	"encoding/binary"
	"syscall"
	"time"
)

// uptime returns the time since the boot, including suspends. The kernel moves the time of the boot with each step of
// the wall clock.
func uptime() (_ time.Duration, ok bool) {
	value, err := syscall.Sysctl("kern.boottime")
	if err != nil {
		return 0, false
	}
	var timeval [16]byte // Sysctl drops a final zero byte.
	copy(timeval[:], value)
	seconds, micros := binary.NativeEndian.Uint64(timeval[:]), binary.NativeEndian.Uint32(timeval[8:])
	return time.Since(time.Unix(int64(seconds), int64(micros)*1000)), true
}
