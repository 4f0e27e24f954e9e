package command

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

// AsOfTime is the argument of ASOF or SINCE.
type AsOfTime struct {
	Given       bool
	offsetMilli int64        // if negative, the offset from now
	at          op.Timestamp // used if offsetMilli is 0
	isTimestamp bool         // at was given as a timestamp, and not as a Unix time
	Typed       string       // the option and its argument, for errors
}

// AsOf consumes the argument of ASOF.
func (p *Parser) AsOf() AsOfTime { return p.pointInTime("ASOF", 0) }

// OptionalAsOf consumes the option ASOF if it is next.
func (p *Parser) OptionalAsOf() AsOfTime {
	if !p.Is("ASOF") {
		return AsOfTime{}
	}
	return p.AsOf()
}

// Since consumes the argument of SINCE. Since 1 is the first timestamp, it too means the beginning.
func (p *Parser) Since() AsOfTime { return p.pointInTime("SINCE", 1) }

// pointInTime consumes a time. The numbers from 0 to beginning mean the beginning of history.
func (p *Parser) pointInTime(option string, beginning int64) AsOfTime {
	arg := p.Next()
	v, ok := ParseInt(arg)
	a := AsOfTime{Given: true, Typed: option + " " + QuoteArg(arg, 64)}
	const forms = "use a timestamp, a Unix time in seconds or milliseconds, or a negative number of milliseconds before now"
	switch {
	case !ok:
		p.Fail(fmt.Sprintf("%s in %s: %s", ErrNotInteger, a.Typed, forms))
	case v < 0:
		a.offsetMilli = v
	case v <= beginning:
		a.at = 1
	default:
		a.at, ok = op.AbsoluteTime(v)
		if !ok {
			p.Fail(fmt.Sprintf("ERR %s is not a time: %s", a.Typed, forms))
		}
		a.isTimestamp = op.IsTimestamp(v)
		if !a.isTimestamp {
			p.refusePastUnixTime(a.Typed)
		}
	}
	return a
}

// ResolveAsOf converts an ASOF argument to a timestamp. It returns 0 only if a is not set.
func (e *Env) ResolveAsOf(ctx context.Context, a AsOfTime) (op.Timestamp, error) {
	if a.offsetMilli == 0 {
		return a.at, nil
	}
	now, err := e.Backend.Timestamps(ctx, 1)
	if err != nil {
		return 0, err
	}
	return max(a.Resolve(now), e.created()), nil // A client may go on to follow the feed from this timestamp.
}

func (e *Env) created() op.Timestamp {
	if e.Created == nil {
		return 0
	}
	return e.Created()
}

// FeedPosition returns the position for the argument of SINCE, which has resolved to at. The cluster returns no timestamp
// from before its creation, so the client has such a one from a cluster that this one has replaced. The feed cannot
// report the loss of that cluster's keys.
func (e *Env) FeedPosition(since AsOfTime, at op.Timestamp) (op.Timestamp, error) {
	created := e.created()
	switch {
	case !since.Given || at >= created:
		return at, nil
	case since.isTimestamp:
		return 0, resp.Error(fmt.Sprintf("ERR the history after %d was collected: SINCE precedes the creation of this cluster. "+
			"Read the current state and continue from its timestamp", at))
	}
	return created, nil
}

// Absolute returns the timestamp of a, or 0 if a is relative or not set.
func (a AsOfTime) Absolute() op.Timestamp { return a.at }

// Resolve is ResolveAsOf for a caller that has a current timestamp.
func (a AsOfTime) Resolve(now op.Timestamp) op.Timestamp {
	switch {
	case a.offsetMilli == 0:
		return a.at
	case a.offsetMilli < -int64(op.MaxTimestamp):
		return 1
	}
	return max(now.Add(a.offsetMilli), 1)
}

// Explain rewrites an error that is about the time, so that it quotes what the client typed.
func (a AsOfTime) Explain(err error) error {
	switch {
	case !a.Given || err == nil:
		return err
	case errors.Is(err, router.ErrFuture):
		return resp.Error(fmt.Sprintf("ERR %s is in the future; TIMESTAMP returns the current time", a.Typed))
	case errors.Is(err, gc.ErrCollected):
		return resp.Error(fmt.Sprintf("ERR the history at %s was collected; INFO cluster shows the oldest readable time", a.Typed))
	case err == resp.Error(StatusText[op.Collected]):
		return resp.Error(strings.Replace(err.Error(), "was collected:", "was collected: at "+a.Typed+",", 1))
	}
	return err
}
