package coord

import (
	"time"

	"kahuna/internal/op"
	"kahuna/mvcc"
)

// stepLog holds the writes of the finished steps of a group. Each write becomes a version of its own.
// Each step that has written gets a timestamp: the last one the commit timestamp, and each earlier one
// the timestamp before, as in an op.Pipeline.
type stepLog struct {
	steps  [][]stepWrite // of the steps that have written
	writes int
	// prefetchTime is the time spent on reading keys in advance, which does not count against groupTime.
	prefetchTime time.Duration
}

// stepWrite is what one step has written to one name.
type stepWrite struct {
	name   *name
	write  op.Write
	record mvcc.Record
}

// Limits of a group, which keep its commit within one log entry of each partition.
const (
	groupWritesMax = 640  // versions of keys and pages
	groupReadsMax  = 1024 // keys and pages
	groupBytesMax  = 1 << 20
)

// admits reports whether the group is within its limits, including the running step.
func (l *stepLog) admits(s *workingSet) bool {
	return l.writes+len(s.undoLog) <= groupWritesMax && len(s.order)+len(s.pages.values) <= groupReadsMax && s.bytes <= groupBytesMax
}

// seal turns the writes of the running step into the versions that the next step reads.
func (l *stepLog) seal(s *workingSet) {
	var writes []stepWrite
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
	s.beginStep()
}

// timestamps returns the number of timestamps that the commit of a transaction needs. l may be nil.
func (l *stepLog) timestamps() int {
	if l == nil {
		return 1
	}
	return len(l.steps)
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
	versions := map[*name][]op.PipelinedWrite{}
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
