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

// recentChanges buffers the keys that have recently changed in a partition that this replica leads.
// A Changes read that is nearly up to date then examines only those keys instead of all keys with
// its prefix.
//
// Invariant: the buffer contains every key with an applied version above the timestamp from. It is
// therefore complete for a read at S if all versions at or below S have been applied and observed.
// That holds for these reasons:
//
//  1. from is requested after recording has started. Anything applied before that has a smaller
//     timestamp, because entry and commit timestamps are allocated before the entry is proposed.
//  2. A read at S has raised the max read timestamp to S and waited for entries in flight. Entries
//     applied later have timestamps above S, unless they resolve intents.
//  3. The buffer is used only if the partition has no intents, as of an observed batch after the
//     leadership was confirmed. A later intent is prewritten above S and so commits above S.
//  4. Evicting records raises from to the largest timestamp among them.
//
// A new leader starts with an empty buffer. A merge also empties it, because it knows nothing about
// the gained keys, even those recorded before an earlier split. A read of a range beyond the one
// for which recording began does not use the buffer, because that range may just have been gained.
//
// Recording starts with the first Changes read and stops after recentKept without one.
type recentChanges struct {
	blockBytes int
	recording  atomic.Bool

	used   atomic.Uint64 // pages served from the buffer
	walked atomic.Uint64 // pages served by scanning

	mu       sync.Mutex // guards the fields below; never held across a wait
	term     uint64     // the term in which changes are recorded, or 0
	ready    bool       // from is valid
	from     op.Timestamp
	bounds   span          // the partition's range when recording began
	lastUsed time.Duration // when Changes was last read
	blocks   []changeBlock // oldest first; the last is being written
}

// span is the range [from, to).
type span struct{ from, to op.Position }

// changeBlock holds records of timestamp, name space, key length and key, in the order in which
// they were applied. It is append-only, so readers need no mutex for the part they have seen.
type changeBlock struct {
	records []byte
	newest  op.Timestamp
}

const (
	changeHeadBytes = 8 + 1 + 2
	// recentBlocks is the number of blocks. The buffer evicts one block at a time.
	recentBlocks = 16
	// recentKept is how long recording continues without a reader.
	recentKept = 5 * time.Minute
	// recentNamesMax is the largest number of keys that a read looks up one by one.
	recentNamesMax = 10_000
	// recentNamesIndexed takes its place once the store has a change index, which is then cheaper.
	recentNamesIndexed = 256
)

// init sets the size of the buffer. 0 disables it.
func (n *recentChanges) init(bytes int) { n.blockBytes = bytes / recentBlocks }

// observe records applied changes.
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

// newBlock starts a block, evicting the oldest if necessary, and returns its index.
func (n *recentChanges) newBlock() int {
	if len(n.blocks) == recentBlocks {
		n.from = max(n.from, n.blocks[0].newest)
		n.blocks = append(n.blocks[:0], n.blocks[1:]...)
	}
	n.blocks = append(n.blocks, changeBlock{records: make([]byte, 0, n.blockBytes)})
	return len(n.blocks) - 1
}

// begin starts recording for a term. It returns false if recording is already on or is disabled.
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

// complete declares the records of a term complete above from.
func (n *recentChanges) complete(term uint64, from op.Timestamp) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.term == term {
		n.from, n.ready = max(n.from, from), true
	}
}

// end stops recording and drops the buffer.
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

// names returns the distinct keys that may have versions for o. ok is false if the buffer cannot
// tell, or if there are more than most.
func (n *recentChanges) names(term uint64, s span, o *op.Changes, most int) (all []op.Name, ok bool) {
	past, ok := n.since(term, s, o.Since)
	seen := map[string]struct{}{}
	for _, b := range past {
		for ok && len(b) > 0 {
			at, space, size := op.Timestamp(binary.BigEndian.Uint64(b)), op.Space(b[8]), int(binary.BigEndian.Uint16(b[9:]))
			key := b[changeHeadBytes : changeHeadBytes+size]
			b = b[changeHeadBytes+size:]
			if at <= o.Since || space != o.Space || !op.Selects(o.Prefix, key) {
				continue
			}
			if _, known := seen[string(key)]; !known {
				seen[string(key)] = struct{}{}
				all, ok = append(all, op.Name{Space: space, Key: bytes.Clone(key)}), len(all) < most
			}
		}
	}
	return all, ok
}

// since returns the blocks that contain the records above a timestamp. ok is false if they may be
// incomplete.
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

// covers reports whether s contains all of the other range.
func (s span) covers(of span) bool {
	return fsm.Compare(s.from, of.from) <= 0 && (fsm.IsEnd(s.to) || !fsm.IsEnd(of.to) && fsm.Compare(of.to, s.to) <= 0)
}
