package console

import (
	"slices"
	"strings"
	"time"
)

const (
	// timelineWidth is the width of the box in which a lane is drawn.
	timelineWidth = 1000
	// timelineLanesMax is the number of owners with a lane of their own. The others share one.
	timelineLanesMax = 10
)

// timeline shows holds over time, with one lane for each owner.
type timeline struct {
	From, Middle, To time.Time
	Lanes            []*timelineLane
	Others           []timelineBar
}

type timelineLane struct {
	Owner string
	Bars  []timelineBar
}

type timelineBar struct {
	hold
	X, Width float64
}

// newTimeline returns nil if there are no holds. They must be ordered with the latest release first.
// If older holds exist, the timeline begins at the last release, because it is incomplete before.
func newTimeline(holds []hold, to time.Time, older bool) *timeline {
	if len(holds) == 0 {
		return nil
	}
	t := &timeline{From: to.Add(-time.Second), To: to}
	for _, h := range holds {
		if h.Acquired.Before(t.From) {
			t.From = h.Acquired
		}
	}
	if last := holds[len(holds)-1]; older && last.Released.Before(to) {
		t.From = last.Released
	}
	span := t.To.Sub(t.From)
	t.Middle = t.From.Add(span / 2)
	scale := func(d time.Duration) float64 { return timelineWidth * float64(d) / float64(span) }
	for _, h := range holds {
		x := max(scale(h.Acquired.Sub(t.From)), 0)
		width := max(scale(h.Released.Sub(t.From))-x, 2) // A short hold stays visible.
		t.add(timelineBar{h, min(x, timelineWidth-width), width})
	}
	// The order must not change when the lock changes hands.
	slices.SortFunc(t.Lanes, func(a, b *timelineLane) int { return strings.Compare(a.Owner, b.Owner) })
	return t
}

func (t *timeline) add(bar timelineBar) {
	switch i := slices.IndexFunc(t.Lanes, func(l *timelineLane) bool { return l.Owner == bar.Owner }); {
	case i >= 0:
		t.Lanes[i].Bars = append(t.Lanes[i].Bars, bar)
	case len(t.Lanes) < timelineLanesMax:
		t.Lanes = append(t.Lanes, &timelineLane{bar.Owner, []timelineBar{bar}})
	default:
		t.Others = append(t.Others, bar)
	}
}
