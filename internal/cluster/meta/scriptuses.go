package meta

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"sync"
	"time"
)

// The pinned index lists the least recently used script first. A write to the meta group for each call of
// a script would cost more than the call. Each node therefore collects its uses in memory, and moves those
// scripts to the end of the index in two cases:
//
//   - It pins a script, and so writes the index anyway.
//   - The index is nearly full, and one of those scripts is in its older half. Pin on another node could
//     otherwise evict a script that only this node runs.

// usesCheckInterval is how often at most a node checks for the second case.
const usesCheckInterval = time.Second

// scriptUses holds the scripts that this node has run since it last wrote the pinned index.
type scriptUses struct {
	mu      sync.Mutex
	count   uint64
	last    map[string]uint64 // The count at the last use, by SHA-1 in hexadecimal.
	checked time.Time
}

// add records a use, and reports whether a check is due.
func (u *scriptUses) add(sha string) (due bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.last == nil {
		u.last = map[string]uint64{}
	}
	u.count++
	u.last[sha] = u.count
	if time.Since(u.checked) < usesCheckInterval {
		return false
	}
	u.checked = time.Now()
	return true
}

// get returns a copy of the uses.
func (u *scriptUses) get() map[string]uint64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return maps.Clone(u.last)
}

// forget removes some uses, except for those of scripts that were used again.
func (u *scriptUses) forget(uses map[string]uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	maps.DeleteFunc(u.last, func(sha string, count uint64) bool { return uses[sha] == count })
}

// Use records that a script is about to run, so that Pin evicts others first. It blocks only if it
// writes the pinned index. If that fails, a later call tries again.
func (s *Scripts) Use(ctx context.Context, sha string) {
	if !s.uses.add(sha) {
		return
	}
	entry, _, err := s.store.LocalGet(pinnedIndexKey)
	if err != nil {
		return
	}
	pinned, uses := decodeScripts(entry.Value), s.uses.get()
	unlisted, atRisk := maps.Clone(uses), false
	for i, row := range pinned.list() {
		listed := hex.EncodeToString(row[:20])
		delete(unlisted, listed)
		atRisk = atRisk || uses[listed] != 0 && i < pinned.count()/2
	}
	s.uses.forget(unlisted)
	if !atRisk || !pinned.nearlyFull() {
		return
	}
	err = s.store.Change(ctx, pinnedIndexKey, func(b []byte) ([]byte, error) {
		now := decodeScripts(b)
		now.moveToEnd(uses)
		return now.encode(), nil
	})
	if err == nil {
		s.uses.forget(uses)
	}
}

func (x *scriptIndex) count() int { return len(x.rows) / scriptRow }

func (x *scriptIndex) list() [][]byte { return slices.Collect(slices.Chunk(x.rows, scriptRow)) }

// nearlyFull reports whether the index has reached three quarters of a limit.
func (x *scriptIndex) nearlyFull() bool {
	return x.count() >= scriptsMax/4*3 || x.bytes() >= scriptsBytesMax/4*3
}

// moveToEnd moves the used scripts behind the others, in the order of their last uses.
func (x *scriptIndex) moveToEnd(uses map[string]uint64) {
	type usedRow struct {
		row  []byte
		last uint64
	}
	var rows []byte
	var used []usedRow
	var sha [40]byte
	for row := range slices.Chunk(x.rows, scriptRow) {
		hex.Encode(sha[:], row[:20])
		if last := uses[string(sha[:])]; last != 0 {
			used = append(used, usedRow{row, last})
		} else {
			rows = append(rows, row...)
		}
	}
	slices.SortFunc(used, func(a, b usedRow) int { return cmp.Compare(a.last, b.last) })
	for _, u := range used {
		rows = append(rows, u.row...)
	}
	x.rows = rows
}
