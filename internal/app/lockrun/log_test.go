package lockrun

import (
	"io"
	"testing"
	"testing/synctest"
	"time"
)

func TestLogWaitsOnlyBrieflyForItsReader(t *testing.T) {
	for _, readAfter := range []time.Duration{2*time.Second - time.Millisecond, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			out, in := io.Pipe()
			defer out.Close()
			time.AfterFunc(readAfter, func() { io.Copy(io.Discard, out) })
			began, l := time.Now(), newMessageLog(in)
			for range 100 {
				l.print("message")
			}
			l.close()
			if want := min(readAfter, 2*time.Second); time.Since(began) != want {
				t.Errorf("waited for %v, want %v", time.Since(began), want)
			}
		})
	}
}
