package auth

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// Repeated failures for one user and address cause growing delays, and only a few attempts may wait
// at a time.
func TestThrottle(t *testing.T) {
	var th throttle
	now := time.Unix(1000, 0)
	src := newSource("192.0.2.1:5", "ann")
	try := func(src source) time.Duration {
		wait, ok := th.begin(src, now)
		if !ok {
			t.Fatal("refused")
		}
		th.end(src, wait > 0, false, now)
		return wait
	}
	for i := range freeFailures {
		if w := try(src); w != 0 {
			t.Fatalf("wrong password %d waits %v", i, w)
		}
	}
	if a, b := try(src), try(newSource("192.0.2.1:6", "ann")); a != baseDelay || b != 2*baseDelay {
		t.Errorf("then %v, %v", a, b)
	}
	for range 20 {
		try(src)
	}
	if w, _ := th.begin(newSource("192.0.2.9:1", "ann"), now); w != maxSharedDelay {
		t.Errorf("the user from another address waits %v", w)
	}
	if w, _ := th.begin(newSource("192.0.2.9:1", "bob"), now); w != 0 {
		t.Errorf("another user from another address waits %v", w)
	}
	for i := range maxWaiting + 1 {
		if w, ok := th.begin(src, now); ok != (i < maxWaiting) || ok && w != maxDelay {
			t.Errorf("number %d at once: %v, %v", i, w, ok)
		}
	}
	now = now.Add(failureWindow)
	if w, ok := th.begin(src, now); w != 0 || !ok {
		t.Errorf("after a while: %v, %v", w, ok)
	}
	for i := range 2 * maxSources {
		try(newSource(fmt.Sprintf("[2001:db8::%x]:1", i), strings.Repeat("x", 1000)+fmt.Sprint(i)))
	}
	if len(th.failed) > maxSources+2 {
		t.Errorf("%d are remembered", len(th.failed))
	}
}
