package partition

import (
	"bytes"
	"encoding/binary"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// recentChanges remembers which names have changed lately in a partition that is led here, so that a reader of changes who is nearly up to date
// costs a look at those and not at all names with his prefix.
//
// What holds while it is in use: every name that got a version with a timestamp above from is in it, as far as such versions were
// applied. It is complete, then, for a read at S when all versions that the partition will ever have at or below S are applied, and
// nothing of them by an entry that it was not told of:
//
//  1. Notes are taken from a moment on, and from is a timestamp that was asked for after that moment. What was applied before it had a
//     smaller one, for an entry's timestamps, and those that a transaction commits at, are given out before the entry is proposed.
//  2. A snapshot read at S has raised the floor to S and waited for what was in flight, so entries that are applied later have
//     timestamps above S, save those that resolve intents.
//  3. Intents: it is used only when the partition has none, as of a batch that it was told of, after the read was confirmed. An
//     intent that is laid later has a prewrite above S, and so a commit timestamp above S.
//  4. What is dropped for want of room raises from to the largest timestamp among it.
//
// A new leader knows nothing: what is older goes the way over all names. When a partition is absorbed, notes begin anew: of its names
// nothing is known, not even of those that were noted here before a split gave them away. And a read of more than the partition was known
// to have does not use them: what it had not may just have come. Nobody pays for it before somebody reads changes here, nor when nobody has
// for recentKept.
type recentChanges struct {
	blockBytes int
	recording  atomic.Bool

	used   atomic.Uint64 // pages that were made with it
	walked atomic.Uint64 // and without

	mu       sync.Mutex // guards what follows; never held across a wait
	term     uint64     // that notes are taken in; 0: none are
	ready    bool       // from is known
	from     op.Timestamp
	bounds   span          // of the partition when notes began
	lastUsed time.Duration // when it was last of use, or could have been
	blocks   []changeBlock // oldest first; the last one is being written
}

// span is a partition's range.
type span struct{ from, to op.Position }

// changeBlock is notes in the order in which they were taken: timestamp, space, length of the name, name. What was written is not written
// again, so it may be read without the mutex.
type changeBlock struct {
	records []byte
	newest  op.Timestamp
}

const (
	changeHeadBytes = 8 + 1 + 2
	// recentBlocks is in how many pieces notes are dropped.
	recentBlocks = 16
	// recentKept is for how long notes are taken that nobody asks for.
	recentKept = 5 * time.Minute
	// recentNamesMax is up to how many names are looked up one by one.
	recentNamesMax = 10_000
)

// init sets how many bytes of notes are kept; 0: none.
func (n *recentChanges) init(bytes int) { n.blockBytes = bytes / recentBlocks }

// observe notes what has changed.
func (n *recentChanges) observe(changes []mvcc.Change, c clock.Clock) {
	if !n.recording.Load() {
		return
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.term == 0 || c.Mono()-n.lastUsed > recentKept {
		n.forget()
		return
	}
	for i := range changes {
		n.record(&changes[i].Name, changes[i].Record.TS)
	}
}

func (n *recentChanges) record(name *op.Name, at op.Timestamp) {
	size := changeHeadBytes + len(name.Key)
	if size > n.blockBytes || len(name.Key) > math.MaxUint16 {
		for i := range n.blocks {
			at = max(at, n.blocks[i].newest)
		}
		n.blocks, n.from = nil, max(n.from, at)
		return
	}
	last := len(n.blocks) - 1
	if last < 0 || len(n.blocks[last].records)+size > n.blockBytes {
		last = n.newBlock()
	}
	b := &n.blocks[last]
	b.newest = max(b.newest, at)
	b.records = binary.BigEndian.AppendUint64(b.records, uint64(at))
	b.records = append(b.records, byte(name.Space))
	b.records = binary.BigEndian.AppendUint16(b.records, uint16(len(name.Key)))
	b.records = append(b.records, name.Key...)
}

// newBlock begins a block, in place of the oldest when there are enough, and gives its place.
func (n *recentChanges) newBlock() int {
	if len(n.blocks) == recentBlocks {
		n.from = max(n.from, n.blocks[0].newest)
		n.blocks = append(n.blocks[:0], n.blocks[1:]...)
	}
	n.blocks = append(n.blocks, changeBlock{records: make([]byte, 0, n.blockBytes)})
	return len(n.blocks) - 1
}

// begin starts to take notes in a term. False: they are taken already, or none are to be.
func (n *recentChanges) begin(term uint64, s span, now time.Duration) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.lastUsed = now; n.term == term && (!n.ready || n.bounds.covers(s)) || term == 0 || n.blockBytes < changeHeadBytes {
		return false
	}
	n.blocks, n.ready, n.term, n.bounds = nil, false, term, s
	n.recording.Store(true)
	return true
}

// complete says from where on the notes of a term are complete.
func (n *recentChanges) complete(term uint64, from op.Timestamp) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.term == term {
		n.from, n.ready = max(n.from, from), true
	}
}

// end forgets all.
func (n *recentChanges) end() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.forget()
}

// forget is end with n.mu held.
func (n *recentChanges) forget() {
	n.recording.Store(false)
	n.blocks, n.term, n.ready, n.from = nil, 0, false, 0
}

// names are those that may have versions that a read of changes of a range asks for, each once. Not ok: that is not known, or there are
// very many.
func (n *recentChanges) names(term uint64, s span, o *op.Changes) (all []op.Name, ok bool) {
	past, ok := n.since(term, s, o.Since)
	seen := map[string]struct{}{}
	for _, b := range past {
		for ok && len(b) > 0 {
			at, space, size := op.Timestamp(binary.BigEndian.Uint64(b)), op.Space(b[8]), int(binary.BigEndian.Uint16(b[9:]))
			key := b[changeHeadBytes : changeHeadBytes+size]
			b = b[changeHeadBytes+size:]
			if at <= o.Since || space != o.Space || !bytes.HasPrefix(key, o.Prefix) {
				continue
			}
			if _, known := seen[string(key)]; !known {
				seen[string(key)] = struct{}{}
				all, ok = append(all, op.Name{Space: space, Key: bytes.Clone(key)}), len(all) < recentNamesMax
			}
		}
	}
	return all, ok
}

// since are the notes among which those above a timestamp are. Not ok: they may not be all.
func (n *recentChanges) since(term uint64, s span, at op.Timestamp) (past [][]byte, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.ready || n.term != term || at < n.from || !n.bounds.covers(s) {
		return nil, false
	}
	for i := range n.blocks {
		if b := &n.blocks[i]; b.newest > at {
			past = append(past, b.records)
		}
	}
	return past, true
}

// covers tells whether all of a range lies in this one.
func (s span) covers(of span) bool {
	return fsm.Compare(s.from, of.from) <= 0 && (fsm.IsEnd(s.to) || !fsm.IsEnd(of.to) && fsm.Compare(of.to, s.to) <= 0)
}
