package partition

import (
	"sync"
	"time"
)

// appendGate keeps a partition out of the rounds while its previous entry is in flight, so that the batches that arrive
// meanwhile share the next one. Every entry costs messages and an fsync on each node.
//
// The gate normally closes when a round makes a draft, and opens when that entry has been applied. It lets round trips
// overlap in two ways. It stays open while drafts wait for a distant oracle. If the quorum or the oracle is distant, it
// opens when the entry is in the local log. It stays closed while several entries with more than overlapBytesMax are in
// flight: reads at a timestamp wait for them, and they cannot be withdrawn.
type appendGate struct {
	// onOpen is called after each change that leaves the gate open.
	onOpen func()

	mu     sync.Mutex
	drafts int // not proposed yet
	// exclusive is set if no draft may follow the present ones.
	exclusive bool
	holder    *byte // identifies the entry that holds the gate, or nil
	early     bool  // the gate opens when that entry is stored
	pauses    int   // entries whose spacing has not passed, and one until the replica is open
	// entries and bytes describe the entries between proposed and completed.
	entries, bytes int
}

const (
	overlapBytesMax = 256 << 10
	// draftsMax limits the drafts that wait while a distant oracle does not respond.
	draftsMax = 2 * requestsPerRoundTrip
)

func (g *appendGate) isOpen() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	heldByDrafts := g.drafts > 0 && g.exclusive || g.drafts == draftsMax
	heldByEntries := g.holder != nil || g.entries > 1 && g.bytes > overlapBytesMax
	return !heldByDrafts && !heldByEntries && g.pauses == 0
}

// change runs f, which reports whether it may have opened the gate.
func (g *appendGate) change(f func() bool) {
	g.mu.Lock()
	mayOpen := f()
	g.mu.Unlock()
	if mayOpen && g.isOpen() {
		g.onOpen()
	}
}

// drafted is called for each draft. The gate counts its bytes only once it has been proposed, so a large one is exclusive.
func (g *appendGate) drafted(distant bool, bytes int) {
	g.change(func() bool {
		draining, large := g.exclusive && g.drafts > 0, bytes > overlapBytesMax/requestsPerRoundTrip
		g.exclusive = draining || large || !distant
		g.drafts++
		return true
	})
}

// reordered is called when a draft must request timestamps again. Its new ones are above those of the drafts behind it,
// so these must do the same. That would never end if more drafts joined them.
func (g *appendGate) reordered() {
	g.change(func() bool {
		g.exclusive = true
		return false
	})
}

// dropped is called for a draft that has failed.
func (g *appendGate) dropped() {
	g.change(func() bool {
		g.drafts--
		return true
	})
}

// proposed is called when a draft becomes an entry. The gate stays closed for at least spacing.
func (g *appendGate) proposed(data []byte, early bool, spacing time.Duration) {
	g.change(func() bool {
		g.drafts--
		g.entries, g.bytes = g.entries+1, g.bytes+len(data)
		g.holder, g.early = &data[0], early
		if spacing > 0 {
			g.pauses++
			time.AfterFunc(spacing, g.resume)
		}
		return false
	})
}

// resume ends a pause.
func (g *appendGate) resume() {
	g.change(func() bool {
		g.pauses--
		return true
	})
}

// stored is called when the write of an entry to the local log has ended.
func (g *appendGate) stored(data []byte) { g.change(func() bool { return g.early && g.release(data) }) }

// end opens the gate. It ignores all entries but the current one.
func (g *appendGate) end(data []byte) { g.change(func() bool { return g.release(data) }) }

// completed is called once for each entry, when it is no longer in flight.
func (g *appendGate) completed(data []byte) {
	g.change(func() bool {
		g.entries, g.bytes = g.entries-1, g.bytes-len(data)
		g.release(data)
		return true
	})
}

// release reports whether an entry has held the gate. It requires g.mu.
func (g *appendGate) release(data []byte) bool {
	held := len(data) > 0 && g.holder == &data[0]
	if held {
		g.holder = nil
	}
	return held
}
