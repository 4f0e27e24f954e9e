package mvcc

import (
	"kahuna/internal/op"
)

// Garbage describes the first part of a range that contains garbage.
type Garbage struct {
	From, To op.Position  // smallest range that contains it
	Versions int          // approximate count; if 0, From and To are unset
	Rows     int          // versions scanned
	Next     *op.Position // where to resume; nil if the range is finished
	// FromSub and NextSub are the Name.Sub at From and at Next.
	FromSub, NextSub []byte
}

// GarbageLimits bound one call of FindGarbage.
type GarbageLimits struct {
	Versions int // garbage versions found
	Span     int // versions scanned since the first garbage, which Collect must scan again
	Rows     int // versions scanned in total
}

// versionsCounted is the most versions of one name that FindGarbage counts.
const versionsCounted = 256

// FindGarbage finds the versions that Writer.Collect would delete.
func FindGarbage(
	r UnfiledReader, sp op.Space, from op.Position, sub []byte, to op.Position, safe op.Timestamp, limits GarbageLimits,
) (Garbage, error) {
	lo, hi := historyBounds(sp, from, sub, to)
	f := finder{scanner: historyScanner{r: r, safe: safe, max: limits.Rows}, limits: limits}
	next, err := f.scanner.run(lo, hi, f.version)
	if err != nil {
		return Garbage{}, err
	}
	if f.stopped {
		next = positionOf(f.scanner.name)
	} else if err := f.leave(); err != nil {
		return Garbage{}, err
	}
	f.found.Next, f.found.Rows = next, f.scanner.rows
	if next != nil {
		f.found.NextSub = f.scanner.name.Sub
	}
	return f.found, nil
}

type finder struct {
	scanner historyScanner
	limits  GarbageLimits
	found   Garbage
	since   int // rows scanned when the first garbage was found
	stopped bool

	name op.Name
	cur  stored
	kept *historyRow
}

func (f *finder) version(n op.Name, v historyRow) (move, error) {
	if v.first {
		if err := f.leave(); err != nil {
			return stop, err
		}
		if f.found.Versions >= f.limits.Versions || f.found.Versions > 0 && f.scanner.rows-f.since > f.limits.Span {
			f.stopped = true
			return stop, nil
		}
		cur, ok, err := load(f.scanner.r, n)
		if err != nil || !ok || cur.intent {
			return nextName, err
		}
		f.name, f.cur = n, cur
		if cur.TS > f.scanner.safe {
			f.kept = &v
			return nextVersion, nil
		}
	}
	f.addGarbage()
	if f.scanner.older > versionsCounted {
		return nextName, nil
	}
	return nextVersion, nil
}

func (f *finder) leave() error {
	if f.kept == nil {
		return nil
	}
	drop, err := droppable(f.scanner.r, f.name, f.kept, &f.cur, f.scanner.safe)
	if drop {
		f.addGarbage()
	}
	f.kept = nil
	return err
}

func (f *finder) addGarbage() {
	if f.found.Versions == 0 {
		f.found.From, f.found.FromSub, f.since = *positionOf(f.name), f.name.Sub, f.scanner.rows
	}
	f.found.To = positionAfter(f.name)
	f.found.Versions++
}
