package coord

import (
	"time"

	"kahuna/internal/cluster/router"
	"kahuna/internal/op"
	"kahuna/mvcc"
)

// stepLog holds the writes of the finished steps of a transaction. Each write becomes a version of its own.
// Each step that has written gets a timestamp: the last one the commit timestamp, and each earlier one
// the timestamp before, as in an op.Pipeline.
type stepLog struct {
	steps    [][]stepWrite // of the steps that have written
	writes   int
	ran      int // the steps that have ended, including those that could not share the commit
	requests int // the reads that the running step has sent
	// metEvent is set if the last step has caused one of the transaction's excludedEvents.
	metEvent bool
	// prefetchedFor has the kinds of precondition whose names were read in advance for all keys.
	prefetchedFor []op.Kind

	attempt int       // 0 for the first
	ranMax  int       // the most steps of this attempt
	until   time.Time // when it starts no more steps
}

// stepWrite is what one step has written to one name.
type stepWrite struct {
	name   *name
	write  op.Write
	record mvcc.Record
}

// Limits of the steps of one commit.
const (
	// These keep the commit within one log entry of each partition.
	stepWritesMax = 640  // versions of keys and pages
	stepReadsMax  = 1024 // keys and pages
	stepBytesMax  = 1 << 20
	// stepCacheBytesMax is the size of the values and pages read at which no more steps start. The client's
	// connection is charged for them only while the step that has read them runs.
	stepCacheBytesMax = 4 << 20
	// stepRequestsMax is the most reads that one step may send, because the other steps wait for each.
	stepRequestsMax = 32
	// stepsTime is the time after which no more steps start, because others may wait for the keys. It grows by
	// a multiple of the prefetch's duration, which is about what a step needs for an undeclared key.
	stepsTime        = 50 * time.Millisecond
	stepsPrefetchMax = 8

	// The steps fit into a log entry, and leave room for the replies that a receipt records.
	_ = uint64(router.EntryBytesMax - stepBytesMax)
	_ = uint64(leaderNamesMax - stepReadsMax)
	_ = uint64(stepBytesMax/2 - messageRepliesBytesMax)
)

// beginSteps makes the transaction one of steps, and returns its log. previous is the log of the last attempt, or nil.
// The first conflict is usually avoided by latches. After each further one, half as many steps run, because fewer
// keys are less likely to change or expire.
func (t *tx) beginSteps(previous *stepLog) *stepLog {
	l := &stepLog{ranMax: op.PipelineOpsMax, until: time.Now().Add(stepsTime + min(stepsPrefetchMax*t.prefetchTime, prefetchTimeout/2))}
	if previous != nil {
		l.attempt = previous.attempt + 1
	}
	if l.attempt > 1 && previous.ran > 0 {
		l.ranMax = max(previous.ran/2, 1)
	}
	t.steps = l
	return l
}

// full reports whether no further step may start. The first always may.
func (l *stepLog) full(s *workingSet) bool {
	return l.ran > 0 && (l.ran >= l.ranMax || !time.Now().Before(l.until) || s.cache.bytes+s.pages.bytes >= stepCacheBytesMax)
}

// crowded reports whether the steps are so close to their limits that another client's step may not fit.
func (l *stepLog) crowded(s *workingSet) bool {
	return l.full(s) || l.writes > stepWritesMax*3/4 || len(s.order)+len(s.pages.values) > stepReadsMax*3/4 || s.bytes > stepBytesMax/2
}

// admits reports whether the steps are within their limits, including the running one.
func (l *stepLog) admits(s *workingSet) bool {
	return l.writes+len(s.undoLog) <= stepWritesMax && len(s.order)+len(s.pages.values) <= stepReadsMax && s.bytes <= stepBytesMax
}

// seal turns the writes of the running step into the versions that the next step reads.
func (l *stepLog) seal(s *workingSet) {
	writes := make([]stepWrite, 0, len(s.undoLog))
	for _, was := range s.undoLog {
		n := was.n
		if !n.written {
			continue
		}
		writes = append(writes, stepWrite{n, n.write(), n.next})
		s.bytes += len(was.next.Value) // The log keeps the version that the write has replaced.
		n.events = nil
		if !n.isPage() {
			n.sealed = new(n.next)
		}
	}
	if len(writes) > 0 {
		l.steps, l.writes = append(l.steps, writes), l.writes+len(writes)
	}
	l.ran++
	s.beginStep()
}

// effects adds the writes to o, and returns the versions that they create.
func (l *stepLog) effects(o *op.Effects, now op.Timestamp) (records []mvcc.Record) {
	for _, writes := range l.steps {
		o.Steps = append(o.Steps, uint32(len(writes)))
		for _, w := range writes {
			records = appendEffect(o, records, w.write, w.record, now)
		}
	}
	return records
}

// intents returns the content of each written name's intent for a pipelined op.Prewrite.
func (l *stepLog) intents() map[*name]op.Write {
	versions := make(map[*name][]op.PipelinedWrite, l.writes)
	for i, writes := range l.steps {
		for _, w := range writes {
			w.write.Name = op.Name{}
			versions[w.name] = append(versions[w.name], op.PipelinedWrite{Write: w.write, Behind: uint32(len(l.steps) - 1 - i)})
		}
	}
	intents := make(map[*name]op.Write, len(versions))
	for n, writes := range versions {
		intents[n] = op.Write{Name: n.id, Value: op.EncodePipelinedWrites(writes)}
	}
	return intents
}
