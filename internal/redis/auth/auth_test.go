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
	var guesses uint64
	begin := func(src source) (*attempt, bool) {
		guesses++
		a := &attempt{source: src, fingerprint: guesses}
		return a, th.begin(a, now)
	}
	try := func(src source) time.Duration {
		a, ok := begin(src)
		if !ok {
			t.Fatal("refused")
		}
		th.end(a, true, now)
		return a.wait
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
	if a, _ := begin(newSource("192.0.2.9:1", "ann")); a.wait != maxSharedDelay {
		t.Errorf("the user from another address waits %v", a.wait)
	}
	if a, _ := begin(newSource("192.0.2.9:1", "bob")); a.wait != 0 {
		t.Errorf("another user from another address waits %v", a.wait)
	}
	for i := range maxWaiting + 1 {
		if a, ok := begin(src); ok != (i < maxWaiting) || ok && a.wait != maxDelay {
			t.Errorf("number %d at once: %v, %v", i, a.wait, ok)
		}
	}
	now = now.Add(failureWindow)
	if a, ok := begin(src); a.wait != 0 || !ok {
		t.Errorf("after a while: %v, %v", a.wait, ok)
	}
	for i := range 2 * maxSources {
		try(newSource(fmt.Sprintf("[2001:db8::%x]:1", i), strings.Repeat("x", 1000)+fmt.Sprint(i)))
	}
	if len(th.failed) > maxSources+2 {
		t.Errorf("%d are remembered", len(th.failed))
	}
}

// Processes with outdated passwords delay nobody, and earn a guesser nothing.
func TestRepeatedPasswordCountsOnce(t *testing.T) {
	var th throttle
	now := time.Unix(1000, 0)
	begin := func(password string) (*attempt, bool) {
		a := newAttempt("192.0.2.1:5", "ann", []byte(password))
		return &a, th.begin(&a, now)
	}
	fail := func(password string) {
		a, _ := begin(password)
		th.end(a, true, now)
	}
	for i := range 100 {
		fail(fmt.Sprint("old", i%3))
	}
	if a, ok := begin("new"); !ok || a.wait != 0 {
		t.Errorf("the new password waits for %v (%v)", a.wait, ok)
	}
	for i := range 10 {
		fail(fmt.Sprint("guess", i))
	}
	for range 2 * maxWaiting {
		begin("old1")
	}
	for i := range maxWaiting + 1 {
		if a, ok := begin(fmt.Sprint("next", i)); ok != (i < maxWaiting) || a.wait != maxDelay {
			t.Errorf("guess %d waits for %v (%v)", i, a.wait, ok)
		}
	}
}
