package wait

import (
	"context"
	"errors"
	"slices"
	"sync"

	"kahuna/internal/op"
)

// EntryRead is a blocked command's read of one stream.
type EntryRead struct {
	Range *op.StreamRange // It reads from an ID to the end.
	Seen  op.Timestamp    // The version of the key in which it has found nothing, or 0.
}

// HasEntries reports whether an operation on a stream has returned entries.
func HasEntries(out op.Outcome) bool {
	view, err := out.Stream()
	return err != nil || len(view.Entries) > 0 // The caller reports the error when it decodes the result.
}

// AwaitEntries waits until one of the reads finds entries. It calls done once, from any goroutine;
// done must not block. out has an outcome for each read, all from one snapshot. It is nil after the
// deadline of ctx. The errors are those of Block.
func (s *Service) AwaitEntries(ctx context.Context, reads []EntryRead, done func(out []op.Outcome, err error)) {
	t, r := s.tails, &entryReader{reads: reads, done: done}
	s.keyWaiters.Add(int64(len(reads)))
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, read := range reads {
		t.join(r, read)
	}
	r.unwatch = context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			t.finish(r, nil, nil)
		} else {
			t.finish(r, nil, errCancelled)
		}
	})
}

// tails holds this node's commands that wait for entries of streams. Reading takes nothing away, so
// they need no order. All readers of a stream share one request at its leader, whose result names a
// version of the stream. The node reads that version once for all readers with the same arguments.
// They get the entries of the write that woke them, even if a later write has trimmed those.
type tails struct {
	s     *Service
	mu    sync.Mutex // Guards byKey and the fields of the tails and readers.
	byKey map[string]*tail
}

// tail holds the readers of one stream. It exists while it has any.
type tail struct {
	key     string
	readers map[*entryReader]entryPosition
	// asked is the condition of the request, which covers all readers. It is nil while a wake-up is
	// being served.
	asked  *entryCondition
	cancel context.CancelFunc // Ends the request.
}

// entryReader is one blocked command.
type entryReader struct {
	reads   []EntryRead
	done    func([]op.Outcome, error) // It is nil once the command has its outcome.
	unwatch func() bool
}

// join adds a reader to the tail of a stream. It requires t.mu.
func (t *tails) join(r *entryReader, read EntryRead) {
	key, at := string(read.Range.Key), entryPosition{read.Range.First, read.Seen}
	tl, exists := t.byKey[key]
	if !exists {
		tl = &tail{key: key, readers: map[*entryReader]entryPosition{}}
		t.byKey[key] = tl
	}
	if other, repeated := tl.readers[r]; repeated {
		at = at.union(other)
	}
	tl.readers[r] = at
	switch {
	case !exists:
		t.ask(tl, at)
	case tl.asked != nil && tl.asked.union(at) != tl.asked.entryPosition:
		tl.cancel()
		t.ask(tl, tl.asked.union(at))
	}
}

// ask starts the request of a tail. It requires t.mu.
func (t *tails) ask(tl *tail, at entryPosition) {
	c := &entryCondition{tl.key, at}
	ctx, cancel := context.WithCancel(t.s.ctx)
	tl.asked, tl.cancel = c, cancel
	t.s.newRequest(ctx, c, func(out op.Outcome) {
		t.s.running.Go(func() { t.wake(tl, c, out) })
	}).enqueue()
}

// wake handles the outcome of a request, and starts the next one if readers remain.
func (t *tails) wake(tl *tail, c *entryCondition, out op.Outcome) {
	view, err := out.Stream()
	err = errors.Join(out.Err, err)
	t.mu.Lock()
	if tl.asked != c {
		t.mu.Unlock()
		return
	}
	tl.asked = nil
	tl.cancel()
	var due []*entryReader
	for r, at := range tl.readers {
		if err != nil || at.reachedBy(view.ID, out.TS) {
			due = append(due, r)
		}
		tl.readers[r] = entryPosition{at.first, max(at.seen, out.TS)}
	}
	t.mu.Unlock()
	if err == nil {
		err = t.serve(due, out.TS)
	}
	if err != nil {
		for _, r := range due {
			t.finish(r, nil, err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(tl.readers) == 0 {
		return
	}
	all := entryPosition{op.MaxStreamID, op.MaxTimestamp}
	for _, at := range tl.readers {
		all = all.union(at)
	}
	t.ask(tl, all)
}

// serve runs the reads of the readers at a timestamp, and finishes those that find entries.
func (t *tails) serve(readers []*entryReader, at op.Timestamp) error {
	type arguments struct {
		key         string
		first, last op.StreamID
		count       int64
	}
	argumentsOf := func(o *op.StreamRange) arguments { return arguments{string(o.Key), o.First, o.Last, o.Count} }
	index := map[arguments]int{}
	var ops []op.Op
	for _, r := range readers {
		for _, read := range r.reads {
			if _, known := index[argumentsOf(read.Range)]; !known {
				index[argumentsOf(read.Range)] = len(ops)
				ops = append(ops, read.Range)
			}
		}
	}
	all, err := t.readAt(at, ops)
	if err != nil {
		return err
	}
	complete := make([]bool, len(all))
	for i := range all {
		complete[i] = HasEntries(all[i]) || all[i].Err != nil || all[i].Status != op.OK && all[i].Status != op.WrongType
	}
	for _, r := range readers {
		out, done := make([]op.Outcome, len(r.reads)), false
		for i, read := range r.reads {
			k := index[argumentsOf(read.Range)]
			out[i], done = all[k], done || complete[k]
		}
		if done {
			t.finish(r, out, nil)
		}
	}
	return nil
}

// entryReadsMax limits the reads in one call of the router.
const entryReadsMax = 128

// readAt reads at a timestamp, or at a later one if its versions have been collected.
func (t *tails) readAt(at op.Timestamp, ops []op.Op) (out []op.Outcome, err error) {
	for err == nil {
		out = nil
		for some := range slices.Chunk(ops, entryReadsMax) {
			out = append(out, t.s.router.ReadAt(t.s.ctx, at, some, true)...)
		}
		if !slices.ContainsFunc(out, func(o op.Outcome) bool { return o.Status == op.Collected }) {
			return out, nil
		}
		at, err = t.s.router.Now(t.s.ctx, 1)
	}
	return nil, err
}

// finish removes a reader from its tails and reports its outcome, unless it has one.
func (t *tails) finish(r *entryReader, out []op.Outcome, err error) {
	t.mu.Lock()
	done := r.done
	if done == nil {
		t.mu.Unlock()
		return
	}
	r.done = nil
	r.unwatch()
	for _, read := range r.reads {
		tl := t.byKey[string(read.Range.Key)]
		if tl == nil {
			continue
		}
		delete(tl.readers, r)
		if len(tl.readers) == 0 {
			delete(t.byKey, tl.key)
			tl.asked = nil
			tl.cancel()
		}
	}
	t.mu.Unlock()
	t.s.keyWaiters.Add(-int64(len(r.reads)))
	done(out, err)
}
