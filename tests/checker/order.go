package checker

import "kahuna/internal/op"

// Pipeline is what clients observed of writes that one connection sent together. Each write creates
// a key of its own.
type Pipeline struct {
	Writes []PipelinedWrite
	// Reads are pipelines of another connection. Each read all keys, from the last to the first, and
	// has what it found at the index of the write.
	Reads [][]Presence
}

// PipelinedWrite is one write of a Pipeline.
type PipelinedWrite struct {
	Key             string
	Acked, Rejected bool
	TS              op.Timestamp // of its version, or 0 if that is not known
}

// Presence is the result of reading a key.
type Presence byte

// The results. Unread means that the read failed.
const (
	Unread Presence = iota
	Absent
	Present
)

// Order checks that the writes of a pipeline took effect in the order sent: their versions ascend,
// and a reader that has seen one write then sees all acknowledged writes before it.
func Order(p Pipeline) (found []string) {
	report := func(format string, args ...any) { found = append(found, violation("order", nil, format, args...)) }
	var last PipelinedWrite
	for _, w := range p.Writes {
		if w.TS == 0 {
			continue
		}
		if w.Rejected {
			report("the write of %s was rejected, but has a version at %d", w.Key, w.TS)
		}
		if w.TS < last.TS {
			report("%s was written at %d, before %s at %d, which was sent first", w.Key, w.TS, last.Key, last.TS)
		}
		last = w
	}
	for _, read := range p.Reads {
		seen := ""
		for i := len(read) - 1; i >= 0; i-- {
			switch w := p.Writes[i]; {
			case read[i] == Present:
				seen = w.Key
			case read[i] == Absent && w.Acked && seen != "":
				report("a reader saw %s and then missed %s, which was sent first", seen, w.Key)
			}
		}
	}
	return found
}
