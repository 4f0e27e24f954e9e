package partition

import (
	"context"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// Claim is a proof that a replica led its partition at some moment: OnChanges had then been told of everything that was applied in the
// term, and everything that was acknowledged before Claim was called was applied.
type Claim struct {
	Partition uint32
	Term      uint64
	From, To  op.Position // the partition's range at that moment
	// Undecided are the keys that had intents. The transactions they belong to may be acknowledged already, and OnChanges is told when the
	// intents are resolved.
	Undecided []string
	// Many: there were more of those than were asked for.
	Many bool
}

// Claim proves the leadership, and names at most so many keys with intents. The errors are those of Read.
func (r *Replica) Claim(ctx context.Context, most int) (c Claim, err error) {
	term := r.term.Load()
	if term == 0 {
		return c, ErrNotLeader
	}
	if err := r.certain(ctx); err != nil {
		return c, err
	}
	told := r.machine.Told()
	c = Claim{Partition: r.cfg.ID, Term: term, From: told.From, To: told.To}
	if told.Intents > 0 {
		if err := r.undecided(&c, most); err != nil {
			return c, err
		}
	}
	if r.term.Load() != term {
		return c, ErrNotLeader
	}
	return c, nil
}

func (r *Replica) undecided(c *Claim, most int) error {
	snap := r.cfg.Store.Snapshot()
	defer snap.Close()
	return mvcc.Intents(snap, op.SpaceKey, c.From, func(i op.Intent) (bool, error) {
		at := op.Position{Slot: i.Name.Slot(), Name: i.Name.Key}
		switch {
		case !fsm.IsEnd(c.To) && fsm.Compare(at, c.To) >= 0:
			return false, nil
		case len(c.Undecided) >= most:
			c.Many = true
			return false, nil
		}
		c.Undecided = append(c.Undecided, string(i.Name.Key))
		return true, nil
	})
}
