package command

import (
	"fmt"
	"time"

	"kahuna/internal/base/text"
)

// A client computes an absolute time from its wall clock, but the cluster compares it with cluster time.
// While cluster time is ahead of the wall clocks, the parser refuses or converts the times that would
// give a wrong result. The operations do not change, so the state machine needs no clock.

// ErrClockAhead is the start of the error for such a time.
const ErrClockAhead = "ERR cluster time is ahead of the wall clocks"

// clockAhead returns how far cluster time is ahead of the wall clocks, or 0, and their Unix time. Both
// are in milliseconds.
func (e *Env) clockAhead() (ahead, wall int64) {
	if e.ClockAhead == nil {
		return 0, 0
	}
	d, t := e.ClockAhead()
	return d.Milliseconds(), t.UnixMilli()
}

// refuseEarlyExpiry fails if cluster time would reach a Unix time before the wall clocks do. It runs at
// half speed, so that applies to the times within twice the offset.
func (p *Parser) refuseEarlyExpiry(unixMilli int64) {
	ahead, wall := p.clockAhead()
	if unixMilli > wall && unixMilli < wall+2*ahead {
		at := time.UnixMilli(unixMilli).UTC().Format(time.RFC3339)
		p.Fail(fmt.Sprintf("%s by %s, so the key would expire before %s; use a relative TTL, and see kahuna status", ErrClockAhead, text.Millis(ahead), at))
	}
}

// refusePastUnixTime fails if a Unix time would select an earlier state than the one at that time.
// typed is the option with its argument.
func (p *Parser) refusePastUnixTime(typed string) {
	if ahead, _ := p.clockAhead(); ahead > 0 {
		p.Fail(fmt.Sprintf("%s by %s, so %s would select an earlier state; use a timestamp or a negative number of milliseconds, and see kahuna status",
			ErrClockAhead, text.Millis(ahead), typed))
	}
}

// DeliveryTime converts the Unix time of XCLAIM's option TIME to the fields Idle and DeliveredAt of an
// op.GroupClaim.
func (p *Parser) DeliveryTime(unixMilli int64) (idle, deliveredAt int64) {
	ahead, wall := p.clockAhead()
	if ahead == 0 || unixMilli < 0 {
		return 0, unixMilli
	}
	return max(wall-unixMilli, 0), -1
}
