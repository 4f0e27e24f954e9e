package gc

import (
	"context"
	"time"

	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

const (
	// passPause separates two passes over the deleted names, and passDeletionsMin is the fewest
	// deletions that are worth one.
	passPause        = 250 * time.Millisecond
	passDeletionsMin = 1024
	// afreshInterval is how often a pass reads the known spans again.
	afreshInterval = 12 * time.Hour
)

// spanLearner keeps storage.DeadSpans up to date, so that scans can skip deleted names. It learns
// the ranges that scans ask for. It also passes over a whole space at the start, and whenever enough
// names were deleted to justify the pass.
type spanLearner struct {
	*Collector
	spans *storage.DeadSpans
	last  [op.SpaceAttach + 1]spacePass
	// keys is the number of live keys when the current pause began.
	keys int64
}

// spacePass describes a pass over a space.
type spacePass struct {
	// deletions and live are the counts of the space when the pass began.
	deletions, live int64
	// uncovered is the number of dead rows that the pass left outside spans.
	uncovered int64
}

// due reports whether a pass should follow the last one. That is so when the deletions since then
// reach half of the rows that it must read again. It is also so when three quarters of the live names
// are gone, because the short runs between them have then become long.
func (p *spacePass) due(last *spacePass) bool {
	deleted := p.deletions - last.deletions
	return deleted >= passDeletionsMin && (deleted >= (p.live+last.uncovered)/2 || p.live <= last.live/4)
}

// learnDeadSpans runs a spanLearner.
func (c *Collector) learnDeadSpans(ctx context.Context) {
	l := spanLearner{Collector: c, spans: c.deps.Store.DeadSpans()}
	afresh := time.NewTicker(afreshInterval)
	defer afresh.Stop()
	var due <-chan time.Time // not nil while a pass is scheduled
	err := l.passAll(ctx, passFirst)
	for err == nil {
		select {
		case <-ctx.Done():
			return
		case wanted := <-l.spans.Wanted():
			_, err = l.learn(ctx, wanted, false, nil)
		case <-l.spans.Deleted():
			if due == nil {
				due = l.pause()
			}
		case <-due:
			if l.shrinking() {
				due = l.pause()
			} else {
				due, err = nil, l.passAll(ctx, passDue)
			}
		case <-afresh.C:
			err = l.passAll(ctx, passAfresh)
		}
	}
	if ctx.Err() == nil {
		c.deps.OnFatal(err)
	}
}

// pause begins the wait before a pass.
func (l *spanLearner) pause() <-chan time.Time {
	l.keys = l.live(op.SpaceKey)
	return time.After(passPause)
}

// shrinking reports whether the number of keys has fallen quickly during the pause. A pass waits for the end of such a
// deletion. Until then, the deleted records lie among live ones and form no spans, so the pass would look up each name.
func (l *spanLearner) shrinking() bool { return l.keys-l.live(op.SpaceKey) >= passDeletionsMin }

// passKind selects what passAll reads.
type passKind int

const (
	passDue    passKind = iota // the spaces that are due, except for known spans
	passFirst                  // all spaces, except for the spans saved at the last shutdown
	passAfresh                 // all spaces, with their known spans
)

// listedSpaces are the spaces that commands scan.
var listedSpaces = []op.Space{op.SpaceKey, op.SpaceLock, op.SpaceSeq, op.SpaceHold, op.SpaceLease, op.SpaceAttach}

// passAll passes over the spaces.
func (l *spanLearner) passAll(ctx context.Context, kind passKind) error {
	for _, sp := range listedSpaces {
		pass := spacePass{deletions: l.spans.Deletions(sp), live: l.live(sp)}
		if kind == passDue && !pass.due(&l.last[sp]) {
			continue
		}
		ranges := make([]storage.KeyRange, 1, 2)
		ranges[0].Lo, ranges[0].Hi = storage.Bounds(storage.KindCurrent, sp, op.Position{}, op.Position{})
		if sp == op.SpaceHold && l.deps.Store.LiveIndexCovers(ranges[0]) {
			continue // Only backups need these spans then, and they ask for them.
		}
		if storage.NameIndexed(sp) {
			lo, hi := storage.NameBounds(sp, nil, nil, nil)
			ranges = append(ranges, storage.KeyRange{Lo: lo, Hi: hi})
		}
		for _, r := range ranges {
			rows, err := l.learn(ctx, r, kind == passAfresh, l.spans.Wanted())
			if err != nil {
				return err
			}
			pass.uncovered = max(pass.uncovered, rows.Uncovered)
			if !counted(sp) {
				pass.live = rows.Live
			}
		}
		l.last[sp] = pass
	}
	return nil
}

// counted reports whether the replicas count the names of one of the listedSpaces.
func counted(sp op.Space) bool { return sp <= op.SpaceSeq }

// live returns approximately how many names of a space this node holds.
func (l *spanLearner) live(sp op.Space) (n int64) {
	if !counted(sp) {
		return l.last[sp].live
	}
	for _, r := range l.deps.Replicas() {
		n += max(0, r.Machine().State().Live[sp])
	}
	return n
}

// learn learns a range, and between its passes the ranges that arrive on urgent.
func (l *spanLearner) learn(ctx context.Context, r storage.KeyRange, afresh bool, urgent <-chan storage.KeyRange) (total storage.Learned, err error) {
	for r.Lo != nil && err == nil {
		select {
		case <-ctx.Done():
			return total, ctx.Err()
		case wanted := <-urgent:
			if _, err := l.learn(ctx, wanted, false, nil); err != nil {
				return total, err
			}
		default:
		}
		var rows storage.Learned
		r.Lo, rows, err = l.spans.Learn(storage.Learning{KeyRange: r, Tombstone: mvcc.Tombstone, Afresh: afresh})
		total.Live += rows.Live
		total.Uncovered += rows.Uncovered
	}
	return total, err
}
