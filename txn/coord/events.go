package coord

import (
	"context"

	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
)

type eventKey struct{}

// WithEvent returns a context in which the writes of a transaction publish a keyspace event instead
// of their own.
func WithEvent(ctx context.Context, event op.Event) context.Context {
	return context.WithValue(ctx, eventKey{}, event)
}

// runRule runs a rule on the working set and records its keyspace events. n is the target of o.
func (t *tx) runRule(v view, n *name, o op.Op) (op.Result, error) {
	existed := n.live()
	res, err := fsm.RunOn(v, o)
	if err != nil || !n.changed() || !op.ChangesKey(o, &res) {
		return res, err
	}
	as, _ := v.ctx.Value(eventKey{}).(op.Event)
	t.set.logUndo(n)
	t.changes++
	before := len(n.events)
	n.events = n.events.Append(op.KeyChange{Op: o, Position: t.changes, Existed: existed, Exists: n.live(), As: as,
		Extra: op.ExtraEvent(o, &res)})
	t.set.bytes += len(n.events) - before
	return res, nil
}

// stepHasExcludedEvent reports whether the running step has caused one of the excludedEvents.
func (t *tx) stepHasExcludedEvent() bool {
	for _, was := range t.set.undoLog {
		if t.excludedEvents.PublishesAny(was.n.events) {
			return true
		}
	}
	return false
}

// live reports whether the name exists after the transaction's writes so far.
func (n *name) live() bool {
	if n.written {
		return !n.next.Deleted
	}
	return n.seen.Live
}
