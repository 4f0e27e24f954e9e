package timerslack

import (
	"errors"
	"runtime"
	"syscall"
	"testing"
	"time"
)

// startThread occupies a thread until the returned function is called, which reads the slack of that thread.
func startThread() (read func() time.Duration) {
	asked, result := make(chan struct{}), make(chan time.Duration)
	locked := make(chan struct{})
	go func() {
		runtime.LockOSThread()
		close(locked)
		<-asked
		nanoseconds, _, _ := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_GET_TIMERSLACK, 0, 0)
		result <- time.Duration(nanoseconds)
	}()
	<-locked
	return func() time.Duration {
		close(asked)
		return <-result
	}
}

func TestRaiseCoversEarlierAndLaterThreads(t *testing.T) {
	threads := []func() time.Duration{startThread()}
	want := slack
	switch err := Raise(); {
	case errors.Is(err, errors.ErrUnsupported): // The race detector links cgo.
		want = startThread()()
	case err != nil:
		t.Fatal(err)
	}
	for range 16 { // That is more than the idle threads.
		threads = append(threads, startThread())
	}
	for i, read := range threads {
		if got := read(); got != want {
			t.Errorf("thread %d has a slack of %v, want %v", i, got, want)
		}
	}
}
