package commands

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"kahuna/internal/cluster/gc"
	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

// asOfTime is the argument of ASOF or SINCE.
type asOfTime struct {
	set         bool
	offsetMilli int64        // if negative, the offset from now
	at          op.Timestamp // used if offsetMilli is 0
	typed       string       // the option and its argument, for errors
}

// The size of a positive time tells its unit. The numbers between the ranges are rejected.
const (
	unixSecondsFrom  = 1e9     // the year 2001
	unixSecondsBelow = 1e10    // the year 2286
	unixMilliFrom    = 1e12    // the year 2001
	unixMilliBelow   = 1 << 44 // the year 2527; as a timestamp, February 2025
)

// asOf consumes the argument of ASOF.
func (p *parser) asOf() asOfTime { return p.pointInTime("ASOF", 0) }

// since consumes the argument of SINCE. Since 1 is the first timestamp, it too means the beginning.
func (p *parser) since() asOfTime { return p.pointInTime("SINCE", 1) }

// pointInTime consumes a time. The numbers from 0 to beginning mean the beginning of history.
func (p *parser) pointInTime(option string, beginning int64) asOfTime {
	arg := p.next()
	v, ok := parseInt(arg)
	a := asOfTime{set: true, typed: option + " " + quoteArg(arg, 64)}
	const forms = "use a timestamp, a Unix time in seconds or milliseconds, or a negative number of milliseconds before now"
	switch {
	case !ok:
		p.fail(fmt.Sprintf("%s in %s: %s", errNotInteger, a.typed, forms))
	case v < 0:
		a.offsetMilli = v
	case v <= beginning:
		a.at = 1
	default:
		if a.at, ok = AbsoluteTime(v); !ok {
			p.fail(fmt.Sprintf("ERR %s is not a time: %s", a.typed, forms))
		}
	}
	return a
}

// AbsoluteTime converts Unix seconds, Unix milliseconds or a timestamp to a timestamp.
func AbsoluteTime(v int64) (ts op.Timestamp, ok bool) {
	switch {
	case v >= unixSecondsFrom && v < unixSecondsBelow:
		return max(op.FromUnixMilli(v*second), 1), true
	case v >= unixMilliFrom && v < unixMilliBelow:
		return max(op.FromUnixMilli(v), 1), true
	case v >= unixMilliBelow:
		return op.Timestamp(v), true
	}
	return 0, false
}

// resolveAsOf converts an ASOF argument to a timestamp. It returns 0 only if a is not set.
func (h *Handler) resolveAsOf(ctx context.Context, a asOfTime) (op.Timestamp, error) {
	if a.offsetMilli == 0 {
		return a.at, nil
	}
	now, err := h.backend.Timestamps(ctx, 1)
	if err != nil {
		return 0, err
	}
	if a.offsetMilli < -int64(op.MaxTimestamp) {
		return 1, nil
	}
	return max(now.Add(a.offsetMilli), 1), nil
}

// explain rewrites an error that is about the time, so that it quotes what the client typed.
func (a asOfTime) explain(err error) error {
	switch {
	case !a.set || err == nil:
		return err
	case errors.Is(err, router.ErrFuture):
		return resp.Error(fmt.Sprintf("ERR %s is in the future; TIMESTAMP returns the current time", a.typed))
	case errors.Is(err, gc.ErrCollected):
		return resp.Error(fmt.Sprintf("ERR the history at %s was collected; INFO cluster shows the oldest readable time", a.typed))
	case err == resp.Error(statusText[op.Collected]):
		return resp.Error(strings.Replace(err.Error(), "was collected:", "was collected: at "+a.typed+",", 1))
	}
	return err
}
