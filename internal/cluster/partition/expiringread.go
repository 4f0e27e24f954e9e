package partition

import (
	"context"
	"errors"
	"sync"

	"kahuna/internal/base/async/workerpool"
	"kahuna/internal/base/yield"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Only the global order can tell whether a key has expired, so a read of a key with an expiry time
// needs a timestamp. A point read requests it while it confirms the leadership, and then reads the
// current state as a plain read does. It returns the results if every key that it took to be live
// expires after both of these:
//
//   - T, a timestamp that was requested after the read arrived.
//   - H, the highest timestamp of any write that the read can have seen.
//
// Such a read is linearizable. Its state is a prefix of the log that includes everything committed
// before the read arrived. Place the read at the first moment after its arrival at which that prefix
// was committed. No operation can have seen one of the keys expired, at a timestamp S, and have
// ended before that moment:
//
//   - An operation that ended before the read arrived, on any node, has S < T. The key expires
//     after T.
//   - Otherwise the moment is the commit of the prefix. S is above H, and a read or write at S ends
//     only after this partition has committed all its entries below S.
//
// A transaction that commits meanwhile has an intent on each key that it writes, from before its
// commit until a Resolve. An intent blocks this read as it blocks a plain one. If there is none yet,
// the read precedes the commit. If it is resolved, H is above the commit timestamp, so the read cannot
// combine the transaction's writes with a key that had expired for it. A write that is still in flight
// follows the read, even if its timestamp is below T: the key was live for that write too.
//
// The converse does not hold. A write in flight may renew a key that has expired at T, so "expired"
// needs a read at a timestamp, which raises the max read timestamp and waits for such writes.
//
// T may come from the co-located fast path, if one leader epoch covers both the allocation and the
// confirmation. A newer TSO leader returns no timestamp before it has revoked the fast path here or
// at a newer leader of the partition, or before the partition has been split. Such a T may be above
// later timestamps, so it proves only that a key is live.

// startClockIfNeeded requests a timestamp for a read that will probably meet an expiry time.
func (r *reader) startClockIfNeeded(p *PreparedRead) {
	hint := r.machine.ExpiryHint(p.ops)
	p.uncached = hint == fsm.NotCached
	if hint == fsm.SomeExpire || p.uncached && r.uncachedExpire.Load() {
		p.clock = r.startClock(p.term)
	}
}

// readLatest serves reads of the current state. If the error is mvcc.ErrNeedsTime, the caller must
// read at a fresh timestamp, which is at unless that is 0.
func (r *reader) readLatest(ctx context.Context, p *PreparedRead) (results []op.Result, at op.Timestamp, err error) {
	ops, clock := p.ops, p.clock
	results, expiry, ok, err := r.readCached(ctx, mvcc.Latest, ops)
	if err != nil {
		results, err = withoutTurn(len(ops), err)
		return results, 0, err
	}
	if ok {
		r.annotate(mvcc.Latest, ops, results)
	} else {
		results, expiry, err = r.readStore(ctx, mvcc.Latest, ops, p.restores)
	}
	if p.uncached {
		r.uncachedExpire.Store(expiry != 0)
	}
	if expiry == 0 && !errors.Is(err, mvcc.ErrNeedsTime) {
		return results, 0, err
	}
	newest := r.machine.Newest()
	if clock == (readClock{}) {
		clock = r.startClock(p.term)
	}
	now := clock.local
	if clock.fetch != nil {
		var failure error
		at, failure = clock.fetch.await(ctx)
		if failure != nil {
			return nil, 0, errors.Join(ErrNoTimestamp, failure)
		}
		now = at
	} else if clock.epoch != r.leaderEpoch(r.term.Load()) {
		return nil, 0, mvcc.ErrNeedsTime
	}
	now = max(now, newest)
	if expiry <= now {
		return nil, at, mvcc.ErrNeedsTime
	}
	r.setReadAt(ops, results, now)
	return results, at, err
}

// setReadAt saves the callers that compute a remaining time a request to the oracle.
func (r *reader) setReadAt(ops []op.Op, results []op.Result, now op.Timestamp) {
	for i := range results {
		if kind := ops[i].Kind(); results[i].Found && (kind == op.KindGetRaw || kind == op.KindVersion) {
			results[i].ReadAt = now
		}
	}
}

// readClock is the source of a read's timestamp: a request to the oracle or, if fetch is nil, the
// fast path.
type readClock struct {
	fetch *timestampFetch
	local op.Timestamp
	epoch LeaderEpoch // in which local was allocated
}

// startClock requests a timestamp without waiting for it. term is the term from before the read
// confirmed the leadership.
func (r *reader) startClock(term uint64) readClock {
	epoch := r.leaderEpoch(term)
	if now, ok := r.cfg.Host.LocalTimestamps(epoch, 1); ok {
		return readClock{local: now, epoch: epoch}
	}
	return readClock{fetch: r.fetcher.join()}
}

// timestampFetcher requests timestamps in the background. Reads that arrive together share one. A
// read never joins a request that has begun, and no request waits for another.
type timestampFetcher struct {
	ctx     context.Context
	source  TimestampSource
	workers *workerpool.Pool[*timestampFetch]

	mu   sync.Mutex
	next *timestampFetch // the request that has not begun, or nil
}

// timestampFetch is one request. at and err are set before done is closed.
type timestampFetch struct {
	at   op.Timestamp
	err  error
	done chan struct{}
}

func newTimestampFetcher(ctx context.Context, source TimestampSource) *timestampFetcher {
	f := &timestampFetcher{ctx: ctx, source: source}
	f.workers = workerpool.New(ctx, f.run)
	return f
}

func (f *timestampFetcher) join() *timestampFetch {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.next == nil {
		f.next = &timestampFetch{done: make(chan struct{})}
		f.workers.Go(f.next)
	}
	return f.next
}

func (f *timestampFetcher) run(fetch *timestampFetch) {
	yield.Times(1) // Other reads may be about to join.
	f.mu.Lock()
	f.next = nil
	f.mu.Unlock()
	fetch.at, fetch.err = f.source.Next(f.ctx, 1)
	close(fetch.done)
}

func (f *timestampFetch) await(ctx context.Context) (op.Timestamp, error) {
	select {
	case <-f.done: // avoids ctx.Done, which may start a timer
		return f.at, f.err
	default:
	}
	select {
	case <-f.done:
		return f.at, f.err
	case <-ctx.Done():
		return 0, ctx.Err()
	}
}
