package delay

import "time"

// Sleep is like time.Sleep, but on Linux it does not round short times up to a millisecond.
func Sleep(d time.Duration) {
	if d <= 0 {
		return
	}
	due := time.Now().Add(d)
	if t, err := newTimer(); err == nil {
		_ = t.sleep(time.Until(due)) // after an error, the runtime's timer waits instead
		t.close()
	}
	time.Sleep(time.Until(due))
}
