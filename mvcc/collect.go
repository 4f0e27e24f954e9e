package mvcc

import (
	"bytes"
	"cmp"

	"kahuna/internal/op"
)

// Garbage collection. No read is served below the safe point P. Of a name's versions at or below P,
// reads can therefore select only the newest. The others are garbage. So is the newest if it is a
// tombstone or has expired, because having no version means the same. These invariants hold at all
// times, including between pages:
//
//  1. A read at or above P has the same result before and after. While the version that it selects
//     exists, older versions may be deleted in any order.
//  2. A tombstone is deleted in the same batch as the last older version, which would otherwise
//     become visible again.
//  3. A current record that is a tombstone always has an unfiled version in the history. A scan of
//     those therefore finds all garbage, and names written only once cost nothing. If the tombstone
//     replaces no version or a filed one, the history gets a placeholder at timestamp 0, which reads
//     treat as no version.
//  4. The store has no filed version that was replaced at or below P. The caller drops them when it
//     raises P, so invariant 2 holds for them without Collect.
//
// Names with an intent are skipped until it is resolved.

// CollectLimits bound one page of garbage collection.
type CollectLimits struct {
	Bytes int // size of the deletions (key plus RowBytes each); one is always allowed
	Rows  int // versions scanned; the page ends at the next name after that
}

// Collected is the result of one page of garbage collection.
type Collected struct {
	Versions int
	Bytes    int64        // approximate size of the deleted versions
	Next     *op.Position // where to resume; nil if the range is finished
	NextSub  []byte       // the Name.Sub at Next
}

// Collect deletes the garbage of a space in [from, to), in order, until it reaches the limits. It starts
// at the Name.Sub sub of the key at from. After ErrNoRoom it has deleted nothing.
func (w Writer) Collect(
	sp op.Space, from op.Position, sub []byte, to op.Position, safe op.Timestamp, limits CollectLimits,
) (Collected, error) {
	c := collection{w: w, safe: safe, limits: limits}
	lo, hi := historyBounds(sp, from, sub, to)
	scanner := historyScanner{r: w.Batch, safe: safe, max: limits.Rows}
	next, err := scanner.run(lo, hi, c.version)
	if err != nil {
		return Collected{}, err
	}
	if !c.full {
		if err := c.leave(); err != nil {
			return Collected{}, err
		}
	}
	done := Collected{Versions: c.versions, Bytes: c.freed, Next: next}
	if c.full {
		done.Next, done.NextSub = positionOf(c.name), c.name.Sub
	} else if next != nil {
		done.NextSub = scanner.name.Sub
	}
	return done, nil
}

// collection is the state of one page of garbage collection.
type collection struct {
	w        Writer
	safe     op.Timestamp
	limits   CollectLimits
	bytes    int
	versions int
	freed    int64
	full     bool // the current name did not fit, which ends the page

	name op.Name     // being collected; zero before the first
	cur  stored      // its current version
	kept *historyRow // its newest unfiled version at or below the safe point, unless that is cur
}

func (c *collection) version(n op.Name, v historyRow) (move, error) {
	if v.first {
		if err := c.leave(); err != nil || c.full {
			return stop, err
		}
		ok, err := c.enter(n)
		if err != nil || !ok {
			return nextName, err
		}
		if c.cur.TS > c.safe {
			v.key = bytes.Clone(v.key)
			c.kept = &v
			return nextVersion, nil
		}
	}
	if err := c.remove(&v); err != nil || c.full {
		return stop, err
	}
	return nextVersion, nil
}

// enter starts on a name. It returns false if the name must be skipped.
func (c *collection) enter(n op.Name) (ok bool, err error) {
	c.name, c.kept = n, nil
	c.cur, ok, err = load(c.w.Batch, n)
	if ok = ok && !c.cur.intent; !ok {
		c.cur = stored{}
	}
	return ok, err
}

// leave finishes a name whose older versions have all been deleted.
func (c *collection) leave() error {
	if c.kept != nil {
		drop, err := droppable(c.w.Batch, c.name, c.kept, &c.cur, c.safe)
		if !drop {
			return err
		}
		return c.remove(c.kept)
	}
	if c.cur.Deleted {
		c.w.remove(c.name) // reserve has counted this deletion
		c.versions++
		c.freed += int64(len(c.name.Key) + c.cur.encodedBytes())
	}
	return nil
}

// droppable reports whether kept, the newest unfiled version at or below the safe point, can be
// deleted although the current one is above it. That is so if kept is not live, or if a filed version
// has replaced it by then. It stays while the current version is a tombstone, so that a later scan of
// the history finds the tombstone.
func droppable(r Reader, n op.Name, kept *historyRow, cur *stored, safe op.Timestamp) (bool, error) {
	if cur.Deleted || !kept.liveAt(safe) {
		return !cur.Deleted, nil
	}
	if cmp.Or(kept.newerRev, cur.Rev) <= kept.Rev+1 {
		return false, nil // No revision lies between, so the search is not worth its cost.
	}
	visible, err := older(r, n, safe)
	return err == nil && visible.TS > kept.TS, err
}

// remove deletes a version if it fits in the page.
func (c *collection) remove(v *historyRow) error {
	chunks := int(chunkCount(v.chunks))
	ok, err := c.reserve((1 + chunks) * (len(v.key) + RowBytes))
	if !ok {
		return err
	}
	c.freed += int64(len(v.key)+v.encodedBytes()) + int64(v.chunks)
	c.w.dropChunks(c.name, v.TS, v.chunks)
	c.w.Batch.Delete(bytes.Clone(v.key))
	return nil
}

// reserve checks that there is room to delete a version together with the name's current record and
// name index entry, which may have to go in the same batch.
func (c *collection) reserve(bytes int) (ok bool, err error) {
	first := c.versions == 0
	fits := c.w.CheckRoom(bytes+rowBytes(c.name, 2)) == nil
	if first && !fits {
		return false, ErrNoRoom
	}
	if !fits || !first && c.bytes+bytes > c.limits.Bytes {
		c.full = true
		return false, nil
	}
	c.bytes += bytes
	c.versions++
	return true, nil
}
