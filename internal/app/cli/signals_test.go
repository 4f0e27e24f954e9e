package cli

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// Signalling the process and then its group, as timeout(1) does, requests one orderly shutdown.
func TestSignalsTogetherAreOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, done := make(chan os.Signal), make(chan struct{})
		defer close(done)
		stopped, code := false, 0
		go signalPolicy{log: zerolog.Nop(), exit: func(c int) { code = c }}.watch(signals, done, func() { stopped = true })
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		synctest.Wait()
		if !stopped || code != 0 {
			t.Errorf("after two signals together: stop requested: %v, exit code %d", stopped, code)
		}
		time.Sleep(signalDebounce)
		signals <- syscall.SIGTERM
		synctest.Wait()
		if code != 128+int(syscall.SIGTERM) {
			t.Errorf("after one more: exit code %d", code)
		}
	})
}

func TestOnlySIGINTEndsTheWaitForASafeStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, codes := make(chan os.Signal, 3), make(chan int, 1)
		go signalPolicy{log: zerolog.Nop(), exit: func(c int) { codes <- c }, ignoreRepeatedTerm: true}.watch(signals, nil, func() {})
		for _, s := range []os.Signal{syscall.SIGTERM, syscall.SIGTERM, syscall.SIGINT} {
			signals <- s
			time.Sleep(signalDebounce)
		}
		if code := <-codes; code != 128+int(syscall.SIGINT) {
			t.Errorf("exit code %d", code)
		}
	})
}
