package auth

import (
	"math"
	"net"
	"strings"
	"sync"
	"time"
)

const (
	freeFailures   = 5                      // failures that cause no delay
	baseDelay      = 50 * time.Millisecond  // the first delay; it doubles with each failure
	maxDelay       = 2 * time.Second        // for the same user from the same address
	maxSharedDelay = 200 * time.Millisecond // for the same user or the same address only
	failureWindow  = time.Minute            // the count resets after this long without a failure
	maxWaiting     = 4                      // delayed attempts per user and address; more are refused
	maxSources     = 4096                   // entries in the table
)

// throttle slows down password guessing. It counts failures per address and user, and with a lower
// maximum delay per address and per user alone. Many addresses or many user names therefore help an
// attacker little, and a legitimate client is delayed only slightly. A correct password waits as
// long as a wrong one, so the delay reveals nothing.
type throttle struct {
	mu     sync.Mutex
	failed map[source]*failures
}

// source identifies login attempts. An empty field stands for any address or any user.
type source struct{ address, user string }

type failures struct {
	count   int
	last    time.Time
	waiting int
}

// newSource uses the host of remote and a copy of the start of user, which can be arbitrarily long.
func newSource(remote, user string) source {
	if host, _, err := net.SplitHostPort(remote); err == nil {
		remote = host
	}
	return source{remote, strings.Clone(user[:min(len(user), 128)])}
}

// begin returns how long to wait before checking a password, or false if the attempt is refused. If
// ok is true, the caller must call end.
func (th *throttle) begin(src source, now time.Time) (wait time.Duration, ok bool) {
	th.mu.Lock()
	defer th.mu.Unlock()
	both := th.failed[src]
	wait = max(both.delay(now, maxDelay), th.failed[source{address: src.address}].delay(now, maxSharedDelay),
		th.failed[source{user: src.user}].delay(now, maxSharedDelay))
	if wait == 0 || both == nil {
		return wait, true
	}
	if both.waiting >= maxWaiting {
		return 0, false
	}
	both.waiting++
	return wait, true
}

// end records the result of an attempt.
func (th *throttle) end(src source, waited, accepted bool, now time.Time) {
	th.mu.Lock()
	defer th.mu.Unlock()
	if both := th.failed[src]; waited && both != nil && both.waiting > 0 {
		both.waiting--
	}
	if accepted {
		return
	}
	for _, key := range []source{src, {address: src.address}, {user: src.user}} {
		th.failuresOf(key, now).record(now)
	}
}

// failuresOf returns the entry for key, creating it if necessary.
func (th *throttle) failuresOf(key source, now time.Time) *failures {
	if f := th.failed[key]; f != nil {
		return f
	}
	if th.failed == nil {
		th.failed = map[source]*failures{}
	}
	if len(th.failed) >= maxSources {
		th.evict(now)
	}
	f := &failures{}
	th.failed[key] = f
	return f
}

// evict samples a few entries and removes a stale one, or else the one with the fewest failures.
func (th *throttle) evict(now time.Time) {
	var least source
	sampled, fewest := 0, int(math.MaxInt)
	for key, f := range th.failed {
		if sampled++; sampled > 16 {
			break
		}
		n := f.count
		if f.stale(now) && f.waiting == 0 {
			n = 0
		}
		if n < fewest {
			least, fewest = key, n
		}
	}
	delete(th.failed, least)
}

func (f *failures) record(now time.Time) {
	if f.stale(now) {
		f.count = 0
	}
	f.count++
	f.last = now
}

func (f *failures) stale(now time.Time) bool { return now.Sub(f.last) >= failureWindow }

func (f *failures) delay(now time.Time, limit time.Duration) time.Duration {
	if f == nil || f.stale(now) || f.count < freeFailures {
		return 0
	}
	return min(baseDelay<<min(f.count-freeFailures, 16), limit)
}
