package timerslack

import (
	"syscall"
	"time"
)

func set(d time.Duration) error {
	if _, _, errno := syscall.AllThreadsSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(d), 0); errno != 0 {
		return errno
	}
	return nil
}
