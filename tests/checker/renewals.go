package checker

import (
	"fmt"
	"time"
)

// Renewal is one attempt of a holder to acquire or renew its lock.
type Renewal struct {
	Sent, Returned time.Duration
	// Acked is false if the attempt returned an error or no reply.
	Acked bool
	// Token is the fencing token in the reply, or 0 if the reply says that the owner does not hold the lock.
	Token int64
}

// Holding is what the holder of a lock has seen of the cluster.
type Holding struct {
	// Outage is the longest time for which the holder tried to renew without success.
	Outage time.Duration
	// Lost says how the holder lost its lock. It is empty if the holder kept it.
	Lost string
}

// Hold judges the attempts of one holder, of which the first has acquired the lock. The holder has lost the
// lock if a reply says so, or if it has had no reply by ttl after it sent its last successful request.
func Hold(attempts []Renewal, ttl time.Duration) (h Holding) {
	last := attempts[0]
	for i := 1; i < len(attempts); i++ {
		first := attempts[i]
		for !attempts[i].Acked && i+1 < len(attempts) {
			i++
		}
		a := attempts[i]
		h.Outage = max(h.Outage, a.Returned-first.Sent)
		switch {
		case h.Lost != "":
		case a.Returned-last.Sent > ttl:
			h.Lost = fmt.Sprintf("no renewal succeeded from %v to %v", last.Sent.Round(time.Millisecond), a.Returned.Round(time.Millisecond))
		case a.Acked && a.Token != last.Token:
			h.Lost = fmt.Sprintf("the renewal at %v returned token %d, want %d", a.Sent.Round(time.Millisecond), a.Token, last.Token)
		}
		last = a
	}
	return h
}
