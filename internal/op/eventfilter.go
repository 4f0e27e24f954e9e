package op

// EventFilter reports whether the keyspace events of a class are published. A nil filter publishes none.
type EventFilter func(class byte) bool

// Likelihood says whether an operation will cause a published event, as far as that is known before it runs.
type Likelihood byte

const (
	EventNever Likelihood = iota
	// EventPossible means that only a side effect is published, such as the deletion of a key with its last element.
	EventPossible
	// EventUsual means that an event is published whenever the operation changes its key.
	EventUsual
)

// Predict returns the likelihood that o causes a published event. The expiry of the key's previous version does not
// count, because it is not caused by the operation that happens to notice it.
func (f EventFilter) Predict(o Op) Likelihood {
	if f == nil || o.ReadOnly() || o.Target().Space != SpaceKey {
		return EventNever
	}
	own := Events(nil).Append(KeyChange{Op: o, Existed: true, Exists: true})
	if f.PublishesAny(own) {
		return EventUsual
	}
	// An operation without an event of its own, such as XREADGROUP, can have an ExtraEvent.
	if len(own) == 0 || f(EventNew.Class) || f(EventDel.Class) && mayDeleteKey(o) {
		return EventPossible
	}
	return EventNever
}

// mayDeleteKey reports whether a write can leave its key deleted.
func mayDeleteKey(o Op) bool {
	switch o.(type) {
	case *HashDelete, *Store:
		return true
	}
	return Is(o, Deletes)
}

// PublishesAny reports whether any of the events is published, or may have been lost.
func (f EventFilter) PublishesAny(events Events) (found bool) {
	if f != nil {
		events.Each(func(_ uint64, e Event) { found = found || e == EventsLost || f(e.Class) })
	}
	return found
}
