package auth

import (
	"math"
	"net"
	"strings"
	"sync"
	"time"
)

const (
	freeFailures   = 5                      // wrong passwords that cost nothing
	baseDelay      = 50 * time.Millisecond  // for the next one; twice as long for each one after it
	maxDelay       = 2 * time.Second        // for the same user from the same address
	maxSharedDelay = 200 * time.Millisecond // for the user from other addresses, and for other users from the address
	failureWindow  = time.Minute            // after so long without a wrong password all is forgotten
	maxWaiting     = 4                      // how many for one user from one address may wait; more are refused
	maxSources     = 4096                   // how many are remembered
)

// guesses slows down who tries passwords. It counts wrong ones by address and user, and, milder, by each of the two alone, so
// that neither many addresses nor many users help much, and who has the right password is held up a little at most. A right
// password waits as long as a wrong one: else the time would tell.
type throttle struct {
	mu     sync.Mutex
	failed map[source]*failures
}

// guesser is who tries what; one of the two may be empty, for any.
type source struct{ address, user string }

type failures struct {
	count   int
	last    time.Time
	waiting int
}

// newGuesser takes the host of an address, and a copy of the beginning of a name, which may be as long as the client likes.
func newSource(remote, user string) source {
	if host, _, err := net.SplitHostPort(remote); err == nil {
		remote = host
	}
	return source{remote, strings.Clone(user[:min(len(user), 128)])}
}

// begin tells how long to wait before a password is looked at, or that it must not be. After it, end is called.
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

// end tells how it went.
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

// of is the failures of a guesser.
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

// makeRoom forgets some of a few without a recent failure; if all of them have one, the one with the fewest.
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
