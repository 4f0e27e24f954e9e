package auth

import (
	"hash/maphash"
	"math"
	"net"
	"slices"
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
	maxKnownWrong  = 16                     // wrong passwords that are remembered per user and address
	maxSources     = 4096                   // entries in the table
)

// throttle slows down password guessing. It counts failures per address and user, and with a lower
// maximum delay per address and per user alone. Many addresses or many user names therefore help an
// attacker little, and a legitimate client is delayed only slightly. A correct password waits as
// long as a wrong one, so the delay reveals nothing.
//
// A password that has already failed for an address and user is no new guess. Its repetitions neither
// count nor take a waiting place, so a process with an outdated password does not delay its neighbours.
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
	wrong   []uint64 // the fingerprints of the last wrong passwords; only for an address and user
}

// newSource uses the host of remote and a copy of the start of user, which can be arbitrarily long.
func newSource(remote, user string) source {
	if host, _, err := net.SplitHostPort(remote); err == nil {
		remote = host
	}
	return source{remote, strings.Clone(user[:min(len(user), 128)])}
}

// fingerprintSeed makes fingerprints useless outside this process.
var fingerprintSeed = maphash.MakeSeed()

// attempt is one login.
type attempt struct {
	source
	fingerprint uint64 // of the whole user name and the password

	// begin sets these fields.
	wait  time.Duration // before the password may be checked
	place *failures     // in which the attempt has a waiting place, or nil
}

func newAttempt(remote, user string, password []byte) attempt {
	fingerprint := maphash.Comparable(fingerprintSeed, [2]string{user, string(password)})
	return attempt{source: newSource(remote, user), fingerprint: fingerprint}
}

// begin reports whether an attempt may proceed. If so, the caller must call end.
func (th *throttle) begin(a *attempt, now time.Time) bool {
	th.mu.Lock()
	defer th.mu.Unlock()
	both := th.failed[a.source]
	a.wait = max(both.delay(now, maxDelay), th.failed[source{address: a.address}].delay(now, maxSharedDelay),
		th.failed[source{user: a.user}].delay(now, maxSharedDelay))
	if a.wait == 0 || both == nil || slices.Contains(both.wrong, a.fingerprint) {
		return true
	}
	if both.waiting >= maxWaiting {
		return false
	}
	both.waiting++
	a.place = both
	return true
}

// end records the result of an attempt.
func (th *throttle) end(a *attempt, failed bool, now time.Time) {
	th.mu.Lock()
	defer th.mu.Unlock()
	if a.place != nil {
		a.place.waiting--
	}
	if !failed {
		return
	}
	both := th.failuresOf(a.source, now)
	if slices.Contains(both.wrong, a.fingerprint) {
		return
	}
	if len(both.wrong) == maxKnownWrong {
		both.wrong = slices.Delete(both.wrong, 0, 1)
	}
	both.wrong = append(both.wrong, a.fingerprint)
	both.record(now)
	th.failuresOf(source{address: a.address}, now).record(now)
	th.failuresOf(source{user: a.user}, now).record(now)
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
