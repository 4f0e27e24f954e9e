package recovery

import (
	"testing"
	"time"
)

// A survivor's bound leads the time at which it stopped by up to clock-bound-ms.
func TestMarginExceedsTheLeadOfTheBound(t *testing.T) {
	for ahead, want := range map[time.Duration]time.Duration{0: 10 * time.Second, time.Minute: 67 * time.Second} {
		if got := (&Options{BoundAhead: ahead}).stoppedEarlier(); got != want {
			t.Errorf("with a lead of %v, the margin is %v, want %v", ahead, got, want)
		}
	}
}
