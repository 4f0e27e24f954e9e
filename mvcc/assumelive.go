package mvcc

import (
	"kahuna/internal/op"
)

// AssumeLive is a Reader on which a read at Latest takes the versions with an expiry time to be
// live, instead of failing with ErrNeedsTime. The results are valid only before Expiry, which the
// caller must check.
type AssumeLive struct {
	Reader
	// Expiry is the earliest expiry time of those versions, or 0 if there were none.
	Expiry op.Timestamp
}

// assumeLiveOf returns the AssumeLive that r is or wraps.
func assumeLiveOf(r Reader) (p *AssumeLive, ok bool) {
	f, wraps := r.(*flushReader)
	if wraps {
		r = f.r
	}
	p, ok = r.(*AssumeLive)
	return p, ok
}

// HasExpiry reports whether an encoded current record has an expiry time.
func HasExpiry(value []byte) bool {
	return len(value) > 1 && value[0] == recordFormat && value[1]&flagExpires != 0
}
