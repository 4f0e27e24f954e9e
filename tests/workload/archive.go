package workload

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"time"

	"kahuna/internal/op"
)

// Archive holds snapshots for longer than the history retention, overwrites their keys, and checks
// that MVCC GC leaves the snapshots intact. It outlives any one Workload, needs a Conn, and is not
// safe for concurrent use.
type Archive struct {
	Retention time.Duration // history-retention-ms

	kept []snapshot
	gone []snapshot // released
}

// snapshot is the content of a prefix at a held timestamp.
type snapshot struct {
	prefix   string
	held     Hold
	since    time.Time
	items    map[string]string // revision and value, by key
	released bool              // a release was sent
}

const (
	holdFor = 7 * 24 * time.Hour // cluster time jumps ahead when a node with a wrong clock leads the TSO
	pageMax = 50
)

// beyond returns how long to hold a snapshot: until its versions would certainly have been
// collected.
func (a *Archive) beyond() time.Duration { return a.Retention + a.Retention/5 }

// Hold is the result of SNAPSHOT HOLD.
type Hold struct{ ID, At op.Timestamp }

// Hold protects all history from now on, which a clock jump would otherwise expose to MVCC GC.
func (c *Client) Hold() (h Hold, err error) {
	r, ok := c.call("SNAPSHOT", "HOLD", holdFor.Milliseconds())
	if !ok {
		return h, errors.New("SNAPSHOT HOLD was not acknowledged")
	}
	return Hold{op.Timestamp(r.Parts[0].Int), op.Timestamp(r.Parts[1].Int)}, nil
}

// Release ends a hold.
func (c *Client) Release(h Hold) error {
	if _, ok := c.call("SNAPSHOT", "RELEASE", h.ID); !ok {
		return fmt.Errorf("SNAPSHOT RELEASE %d was not acknowledged", h.ID)
	}
	return nil
}

// Keep holds a snapshot of a prefix that is no longer written, and then overwrites or deletes its
// keys. The caller retries after an error.
func (a *Archive) Keep(c *Client, prefix string) error {
	held, err := c.Hold()
	if err != nil {
		return err
	}
	s := snapshot{prefix: prefix, held: held, since: time.Now()}
	var collected bool
	if s.items, collected, err = scan(c, prefix, s.held.At); err != nil {
		return err // the leaked hold is harmless
	}
	if collected {
		c.w.Fail("archive: the new hold %d was already collected", s.held.ID)
		return nil
	}
	a.kept = append(a.kept, s)
	for key := range s.items {
		change := []any{"KDEL", key}
		if c.Rng.IntN(2) == 0 {
			change = []any{"KSET", key, "changed later"}
		}
		c.call(change...) // changing some keys is enough
	}
	c.w.Count("snapshots held", 1)
	return nil
}

// Verify rereads some snapshots and releases those held long enough. A released snapshot must be
// either unchanged or collected. The caller retries after an error.
func (a *Archive) Verify(c *Client) error {
	for len(a.kept) > 0 && time.Since(a.kept[0].since) > a.beyond() {
		s := &a.kept[0]
		if err := s.verify(c, s.released); err != nil {
			return err
		}
		s.released = true
		if err := c.Release(s.held); err != nil {
			return err
		}
		c.w.Count("snapshots held beyond the retention", 1)
		a.kept, a.gone = a.kept[1:], append(a.gone, *s)
	}
	if len(a.kept) > 0 {
		if s := &a.kept[c.Rng.IntN(len(a.kept))]; !s.released {
			if err := s.verify(c, false); err != nil {
				return err
			}
		}
	}
	if len(a.gone) > 0 {
		return a.gone[c.Rng.IntN(len(a.gone))].verify(c, true)
	}
	return nil
}

// verify compares a snapshot with its first reading.
func (s *snapshot) verify(c *Client, mayBeGone bool) error {
	now, collected, err := scan(c, s.prefix, s.held.At)
	switch {
	case err != nil:
		return err
	case collected && mayBeGone:
		c.w.Count("snapshots collected", 1)
	case collected:
		c.w.Fail("archive: the snapshot at %d, held as %d, was collected", s.held.At, s.held.ID)
	case !maps.Equal(now, s.items):
		c.w.Fail("archive: the snapshot at %d has changed: %s", s.held.At, difference(s.items, now))
	default:
		c.w.Count("snapshots reread", 1)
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
	return "no difference"
}

// scan reads all keys with a prefix at a timestamp.
func scan(c *Client, prefix string, at op.Timestamp) (items map[string]string, collected bool, err error) {
	items = map[string]string{}
	for after := ""; ; {
		args := []string{"KPREFIX", prefix, "LIMIT", fmt.Sprint(pageMax), "ASOF", fmt.Sprint(uint64(at))}
		if after != "" {
			args = append(args, "AFTER", after)
		}
		replies, end := c.conn().send(args)
		if end == Acked && strings.Contains(replies[0].Err(), "collected") {
			return nil, true, nil
		}
		if end != Acked || c.conn().classify(strings.Join(args, " "), replies[0]) != Acked {
			c.switchNode()
			return nil, false, fmt.Errorf("cannot read %s at %d", prefix, at)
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
