package mvcc

import "kahuna/internal/op"

// AddEvents records the keyspace events of an operation that has just changed its key. extra is
// its op.ExtraEvent, and position orders the operations of a transaction. The events go with the
// key's new version or intent.
func (w *Working) AddEvents(o op.Op, extra op.Event, position uint64) {
	r := w.find(o.Target())
	if r == nil || !r.written {
		return
	}
	existed := r.old.liveAt(w.end)
	if len(r.events) > 0 {
		existed = !r.wasDeleted
	}
	r.events = r.events.Append(op.KeyChange{Op: o, Position: position, Existed: existed, Exists: !r.next.Deleted, Extra: extra})
	r.wasDeleted = r.next.Deleted
}

// SetEvents replaces the events of a key that has been written.
func (w *Working) SetEvents(n op.Name, events op.Events) {
	if r := w.find(n); r != nil && r.written {
		r.events = events[:len(events):len(events)]
	}
}
