package work

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/workload"
)

// Archive is snapshots that are held for longer than the history is kept, and looked at again and again while their keys are changed and
// deleted, and what was replaced is collected. It belongs to one goroutine, and goes through all rounds.
type Archive struct {
	Retention time.Duration // history-retention-ms

	kept []snapshot
	gone []snapshot // given back
}

// snapshot is what the keys with a prefix were at a moment.
type snapshot struct {
	prefix string
	held   Held
	since  time.Time
	items  map[string]string // revision and value, by key
	given  bool              // back, as far as is known
}

const (
	holdFor = 7 * 24 * time.Hour // by the cluster's clock, which leaps ahead when somebody whose clock is wrong comes to lead it
	pageMax = 50
)

// beyond is for how long a snapshot is held: until its history would have been collected for certain.
func (a *Archive) beyond() time.Duration { return a.Retention + a.Retention/5 }

// Hold has the history kept from now on. A cluster whose clock leaps ahead would collect it at once.
func Hold(c *Client) (h Held, missing error) {
	r, end := c.Target().Call("SNAPSHOT", "HOLD", fmt.Sprint(holdFor.Milliseconds()))
	if end != workload.Answered {
		c.Leave()
		return h, errors.New("SNAPSHOT HOLD has no answer")
	}
	return Held{op.Timestamp(r.Parts[0].Int), op.Timestamp(r.Parts[1].Int)}, nil
}

// Release ends a hold.
func Release(c *Client, h Held) (missing error) {
	if _, end := c.Target().Call("SNAPSHOT", "RELEASE", fmt.Sprint(uint64(h.ID))); end != workload.Answered {
		c.Leave()
		return fmt.Errorf("the hold %d can't be released", h.ID)
	}
	return nil
}

// Keep holds the present of all keys with a prefix, which nobody writes any more, and then changes them. missing tells what could not be
// done: it is to be called again then.
func (a *Archive) Keep(w *workload.World, c *Client, prefix string) (missing error) {
	held, missing := Hold(c)
	if missing != nil {
		return missing
	}
	s := snapshot{prefix: prefix, held: held, since: time.Now()}
	var collected bool
	if s.items, collected, missing = scan(c, prefix, s.held.At); missing != nil {
		return missing // the hold stays for its time, which is no harm
	}
	if collected {
		w.Fail("archive: what was held as %d a moment ago was collected", s.held.ID)
		return nil
	}
	a.kept = append(a.kept, s)
	for key := range s.items {
		change := []string{"KDEL", key}
		if c.Rng.IntN(2) == 0 {
			change = []string{"KSET", key, "changed later"}
		}
		if _, end := c.Target().Call(change...); end != workload.Answered {
			c.Leave() // some are enough
		}
	}
	w.Count("snapshots held", 1)
	return nil
}

// Look looks at all that is held, and gives back what was held for long enough. What was given back long ago is as it was, or collected.
func (a *Archive) Look(w *workload.World, c *Client) (missing error) {
	for len(a.kept) > 0 && time.Since(a.kept[0].since) > a.beyond() {
		s := &a.kept[0]
		if err := s.look(w, c, s.given); err != nil {
			return err
		}
		s.given = true
		if err := Release(c, s.held); err != nil {
			return err
		}
		w.Count("snapshots held beyond the retention", 1)
		a.kept, a.gone = a.kept[1:], append(a.gone, *s)
	}
	if len(a.kept) > 0 {
		if s := &a.kept[c.Rng.IntN(len(a.kept))]; !s.given {
			if err := s.look(w, c, false); err != nil {
				return err
			}
		}
	}
	if len(a.gone) > 0 {
		return a.gone[c.Rng.IntN(len(a.gone))].look(w, c, true)
	}
	return nil
}

// look compares a snapshot with what it was.
func (s *snapshot) look(w *workload.World, c *Client, mayBeGone bool) error {
	now, collected, err := scan(c, s.prefix, s.held.At)
	switch {
	case err != nil:
		return err
	case collected && mayBeGone:
		w.Count("snapshots collected", 1)
	case collected:
		w.Fail("archive: the snapshot at %d, held as %d, was collected", s.held.At, s.held.ID)
	case !maps.Equal(now, s.items):
		w.Fail("archive: the snapshot at %d has changed: %s", s.held.At, difference(s.items, now))
	default:
		w.Count("snapshots looked at again", 1)
	}
	return nil
}

func difference(before, now map[string]string) string {
	all := maps.Clone(before)
	maps.Copy(all, now)
	for key := range all {
		if b, n := before[key], now[key]; b != n {
			return fmt.Sprintf("%s was %.60q, and is %.60q", key, b, n)
		}
	}
	return "in nothing"
}

// scan reads all keys with a prefix as they were.
func scan(c *Client, prefix string, at op.Timestamp) (items map[string]string, collected bool, err error) {
	items = map[string]string{}
	for after := ""; ; {
		args := []string{"KPREFIX", prefix, "LIMIT", fmt.Sprint(pageMax), "ASOF", fmt.Sprint(uint64(at))}
		if after != "" {
			args = append(args, "AFTER", after)
		}
		replies, end := c.Target().Send(args)
		if end == workload.Answered && strings.Contains(replies[0].Err(), "collected") {
			return nil, true, nil
		}
		if end != workload.Answered || c.Target().Outcome(strings.Join(args, " "), replies[0]) != workload.Answered {
			c.Leave()
			return nil, false, fmt.Errorf("%s at %d can't be read", prefix, at)
		}
		for _, it := range replies[0].Parts[1].Parts {
			items[it.Parts[0].Text] = fmt.Sprint(it.Parts[2].Int, " ", it.Parts[1].Text)
		}
		if replies[0].Parts[0].Nil() {
			return items, false, nil
		}
		after = replies[0].Parts[0].Text
	}
}
