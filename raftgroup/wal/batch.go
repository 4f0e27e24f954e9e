package wal

import (
	"slices"

	"github.com/hashicorp/raft"
)

// batch collects calls until the writer takes it. Callers add to the last queued batch under
// Log.mu. Then the writer owns it until done is closed. After that, err and moved are read-only.
type batch struct {
	buf  []byte // space for the frame header, then records
	refs []ref  // one per record
	ops  []op   // one per call, in order
	done chan struct{}
	err  error
	// moved is the batch that took over the urgent calls after this one was rejected for lack of
	// space.
	moved *batch
}

// ref locates a record in the buffer.
type ref struct {
	off, size uint32
	term      uint64 // set for entries
}

// op is the effect of one call on the state once its records are durable.
type op struct {
	kind     kind
	g        *Group
	from, to int        // its records: refs[from:to]
	index    uint64     // the first entry, or the bound of a deletion
	logs     []raft.Log // entries to be cached, or nil
	key      string
	val      []byte
	ended    func(error) // completion callback of Append; nil for a blocking call
}

// buffers holds the memory that one batch passes on to the next.
type buffers struct {
	buf  []byte
	refs []ref
	ops  []op
}

func newBatch(b buffers) *batch {
	buf := append(b.buf[:0], make([]byte, frameHeaderBytes)...)
	return &batch{buf: buf, refs: b.refs[:0], ops: b.ops[:0], done: make(chan struct{})}
}

// recordAdded registers the record that was appended to buf at start.
func (b *batch) recordAdded(start int, term uint64) {
	b.refs = append(b.refs, ref{off: uint32(start), size: uint32(len(b.buf) - start), term: term})
}

func (b *batch) addEntries(g *Group, logs []*raft.Log, cached []raft.Log) {
	from := len(b.refs)
	for _, e := range logs {
		start := len(b.buf)
		b.buf = appendEntry(b.buf, kindEntry, g.id, e)
		b.recordAdded(start, e.Term)
	}
	b.ops = append(b.ops, op{kind: kindEntry, g: g, from: from, to: len(b.refs), index: logs[0].Index, logs: cached})
}

func (b *batch) addCopy(g *Group, e *raft.Log) {
	start := len(b.buf)
	b.buf = appendEntry(b.buf, kindCopy, g.id, e)
	b.addSingle(start, e.Term, op{kind: kindCopy, g: g, index: e.Index})
}

func (b *batch) addDelete(g *Group, k kind, index uint64) {
	b.addRecord(op{kind: k, g: g, index: index}, le.AppendUint64(nil, index))
}

func (b *batch) addSet(g *Group, key string, val []byte) {
	length := le.AppendUint16(nil, uint16(len(key)))
	b.addRecord(op{kind: kindSet, g: g, key: key, val: val}, slices.Concat(length, []byte(key), val))
}

func (b *batch) addRemove(g *Group) { b.addRecord(op{kind: kindRemove, g: g}, nil) }

// addRecord adds a call whose only record has the given payload.
func (b *batch) addRecord(o op, payload []byte) {
	start := len(b.buf)
	b.buf = append(openRecord(b.buf, o.kind, o.g.id), payload...)
	closeRecord(b.buf, start)
	b.addSingle(start, 0, o)
}

// addSingle completes a call that has one record.
func (b *batch) addSingle(start int, term uint64, o op) {
	b.recordAdded(start, term)
	o.from, o.to = len(b.refs)-1, len(b.refs)
	b.ops = append(b.ops, o)
}

// urgent reports whether the whole batch may use the reserve.
func (b *batch) urgent() bool {
	for i := range b.ops {
		if !b.ops[i].kind.urgent() {
			return false
		}
	}
	return true
}

// moveUrgent appends the urgent calls of b to another batch.
func (b *batch) moveUrgent(to *batch) {
	for _, o := range b.ops {
		if !o.kind.urgent() {
			continue
		}
		from := len(to.refs)
		for _, r := range b.refs[o.from:o.to] {
			start := len(to.buf)
			to.buf = append(to.buf, b.buf[r.off:r.off+r.size]...)
			to.recordAdded(start, r.term)
		}
		o.from, o.to = from, len(to.refs)
		to.ops = append(to.ops, o)
	}
	b.moved = to
}

// finish completes the batch. It runs the callbacks in order and then wakes the blocking calls. No
// callback belongs to a moved call, because moved calls are urgent and all urgent calls block.
func (b *batch) finish(err error) {
	for i := range b.ops {
		if ended := b.ops[i].ended; ended != nil {
			ended(err)
		}
	}
	b.err = err
	close(b.done)
}

// wait returns when the call is durable and visible, or has failed.
func (b *batch) wait(urgent bool) error {
	<-b.done
	for urgent && b.moved != nil {
		b = b.moved
		<-b.done
	}
	return b.err
}
