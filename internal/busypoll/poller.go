package busypoll

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// Polling begins after streak writes that had at most smallOps operations and came at most gapMax apart, both on average. Larger ones are of
	// many clients, who keep the processors awake by themselves.
	streak   = 16
	smallOps = 6
	gapMax   = 2 * time.Millisecond

	// It is judged after each period, and goes on if writes were as small and at least half as close, and if the processor was not crowded twice in
	// a row: by goroutines, which are then to have all processors, or by other threads, for which there is then no other one.
	period    = 20 * time.Millisecond
	ownMax    = period * 7 / 8
	othersMax = period * 2 / 5
	// The longest that a poll takes in which no goroutine has run, and a yield in which no other thread has.
	emptyPoll  = 10 * time.Microsecond
	emptyYield = 3 * time.Microsecond

	// After the processor was wanted for other work, there is no polling for a pause. That doubles each time, and the time for which polling has
	// paid is taken off it.
	pauseMin = period
	pauseMax = 10 * time.Second
)

// machine is what a poller does to Go's runtime and to the kernel.
type machine interface {
	// fits tells whether one processor collects the garbage soon enough.
	fits() bool
	// narrow has Go use one processor.
	narrow()
	// widen undoes narrow. Any goroutine may call it.
	widen()
	// poll looks at sockets, disks and timers, and lets all goroutines run that can.
	poll()
	// yield lets other threads run that wait for this processor.
	yield()
}

// poller decides when to poll. Invariant: each narrow is followed by one widen, by who takes the machine out of narrowed.
type poller struct {
	running   atomic.Bool
	writes    atomic.Int64
	ops       atomic.Int64
	streaks   chan struct{} // told of every streak-th write
	suspended atomic.Int64
	narrowed  atomic.Pointer[machine] // nil: it does not poll
	total     atomic.Int64            // nanoseconds of polling
}

func newPoller() *poller { return &poller{streaks: make(chan struct{}, 1)} }

func (p *poller) wrote() {
	if p.running.Load() && p.writes.Add(1)%streak == 0 {
		select {
		case p.streaks <- struct{}{}:
		default:
		}
	}
}

// tally is what had been written at some time.
type tally struct {
	at          time.Time
	writes, ops int64
}

func (p *poller) tally() tally { return tally{time.Now(), p.writes.Load(), p.ops.Load()} }

// smallSince tells whether the writes since another tally were small, and at most gap apart.
func (t tally) smallSince(from tally, gap time.Duration) bool {
	writes := t.writes - from.writes
	return t.ops-from.ops <= writes*smallOps && t.at.Sub(from.at) <= time.Duration(writes)*gap
}

// suspend that comes between narrow and its note in narrowed is seen by the first turn.
func (p *poller) suspend() {
	p.suspended.Add(1)
	p.widen()
}

func (p *poller) resume() { p.suspended.Add(-1) }

func (p *poller) widen() {
	if m := p.narrowed.Swap(nil); m != nil {
		(*m).widen()
	}
}

func (p *poller) run(ctx context.Context, m machine) {
	if !p.running.CompareAndSwap(false, true) {
		return
	}
	defer p.running.Store(false)
	var pause time.Duration
	for notBefore := time.Now(); p.awaitStreak(ctx, notBefore); {
		if p.suspended.Load() > 0 || !m.fits() {
			continue
		}
		m.narrow()
		p.narrowed.Store(&m)
		paid, crowded := p.poll(ctx, m)
		p.widen()
		if pause = max(0, pause-paid); crowded {
			pause = min(2*pause+pauseMin, pauseMax)
			notBefore = time.Now().Add(pause)
		}
	}
}

// awaitStreak waits for small writes that follow each other closely. False: ctx has ended.
func (p *poller) awaitStreak(ctx context.Context, notBefore time.Time) bool {
	for last := p.tally(); ; {
		select {
		case <-p.streaks:
		case <-ctx.Done():
			return false
		}
		now := p.tally()
		if now.writes-last.writes < streak {
			continue // it was told before this wait, or in the middle of a streak
		}
		if now.smallSince(last, gapMax) && !now.at.Before(notBefore) {
			return true
		}
		last = now
	}
}

// poll goes on for as long as it pays. It tells for how long that was, and whether it ended because the processor is wanted for other work.
func (p *poller) poll(ctx context.Context, m machine) (paid time.Duration, crowded bool) {
	for spared := false; ctx.Err() == nil && m.fits(); {
		from := p.tally()
		switch roomy := p.turns(m); {
		case p.ended() || !roomy && spared:
			return paid, true
		case !roomy: // once may be a hiccup, or the kernel is yet to move a thread to the other core
			spared = true
		case p.tally().smallSince(from, 2*gapMax):
			paid, spared = paid+period, false
		default:
			return paid, false
		}
	}
	return paid, false
}

// ended tells whether suspend has ended the polling.
func (p *poller) ended() bool { return p.suspended.Load() > 0 || p.narrowed.Load() == nil }

// turns polls for a period, unless it is ended, and tells whether the processor was not crowded.
func (p *poller) turns(m machine) (roomy bool) {
	began := time.Now()
	var at, own, others time.Duration
	lap := func() time.Duration {
		from := at
		at = time.Since(began)
		return at - from
	}
	defer func() { p.total.Add(int64(at)) }()
	for at < period && !p.ended() {
		m.poll()
		if took := lap(); took > emptyPoll {
			own += took
			continue // what has run may have more to do
		}
		m.yield()
		if took := lap(); took > emptyYield {
			others += took
		}
	}
	return own <= ownMax && others <= othersMax
}
