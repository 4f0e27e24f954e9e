package cli

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
)

// Who signals a process and its group, as timeout does, asks for one orderly stop, not for an end at once.
func TestSignalsTogetherAreOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signals, done := make(chan os.Signal), make(chan struct{})
		defer close(done)
		stopped, code := false, 0
		go watch(signals, done, func() { stopped = true }, zerolog.Nop(), func(c int) { code = c })
		signals <- syscall.SIGTERM
		signals <- syscall.SIGTERM
		synctest.Wait()
		if !stopped || code != 0 {
			t.Errorf("after two signals together: told to stop: %v, exit code %d", stopped, code)
		}
		time.Sleep(oneStop)
		signals <- syscall.SIGTERM
		synctest.Wait()
		if code != 128+int(syscall.SIGTERM) {
			t.Errorf("after one more: exit code %d", code)
		}
	})
}
