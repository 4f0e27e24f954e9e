package op

import "kahuna/internal/base/codec"

// A transaction leaves one version of each key, which does not show the commands that it ran. From
// cluster version 3 on, its writes and intents therefore carry their keyspace events, and the key's
// leader publishes them when it applies the commit, in order with all other events of the key.

// Event is a keyspace notification. Class is its letter in notify-keyspace-events.
type Event struct {
	Name  string
	Class byte
}

// Events that no single kind of operation implies.
var (
	EventNew     = Event{"new", 'n'}
	EventDel     = Event{"del", 'g'}
	EventExpire  = Event{"expire", 'g'}
	EventPersist = Event{"persist", 'g'}
	EventExpired = Event{"expired", 'x'}
	// EventsLost stands for the events of a key that its write has no room for.
	EventsLost = Event{}
)

// eventsBytesMax limits the events of one key in one transaction. An intent must hold them.
const eventsBytesMax = 256 << 10

// Events is the encoded sequence of one key's events in a transaction. Each has the position of its
// operation in the transaction, its class and its name.
type Events []byte

// Each calls fn for each event.
func (e Events) Each(fn func(position uint64, event Event)) {
	for d := codec.NewDecoder(e); d.More(); {
		position, class, name := d.Uint(), d.Byte(), d.Text()
		if d.Bad() {
			return
		}
		fn(position, Event{name, class})
	}
}

// WriteBytesMax limits the value and the events of a write together, so that they fit into an operation.
const WriteBytesMax = 4<<20 + 4<<10

// Beside returns the events for the write of a value: e, or only EventsLost if there is no room for e.
func (e Events) Beside(value []byte) Events {
	if len(e) == 0 || len(e)+len(value) <= WriteBytesMax {
		return e
	}
	return appendEvent(nil, 0, EventsLost)
}

func (e Events) add(position uint64, event Event) Events {
	if len(e) >= eventsBytesMax {
		return e
	}
	e = appendEvent(e, position, event)
	if len(e) >= eventsBytesMax {
		e = appendEvent(e, position, EventsLost)
	}
	return e
}

func appendEvent(b []byte, position uint64, event Event) []byte {
	return codec.AppendBytes(append(codec.AppendUint(b, position), event.Class), event.Name)
}

// KeyChange is an operation of a transaction that has changed a key.
type KeyChange struct {
	Op       Op
	Position uint64 // increases with each operation of the transaction
	Existed  bool   // the key existed before the operation
	Exists   bool   // the key exists after it
	// As, if it has a name, replaces the operation's own event. A command that consists of several
	// operations sets it.
	As Event
	// Extra is the ExtraEvent of the operation.
	Extra Event
}

// Append appends the events that Redis publishes for a change.
func (e Events) Append(c KeyChange) Events {
	var own, next Event
	switch o := c.Op.(type) {
	case *Delete:
		own = EventDel
	case *Expire:
		own = c.replaced(EventExpire)
		if o.Expiry.Mode == ExpiryClear {
			own = EventPersist
		}
	case *Set:
		own = c.replaced(Event{"set", '$'})
		if c.Exists && (o.Expiry.Mode == ExpiryIn || o.Expiry.Mode == ExpiryAt) {
			next = EventExpire
		}
	case *Store:
		own = c.replaced(Event{string(o.Event), o.Type.Info().Class})
	case *Restore, *PutRaw:
		own = c.replaced(Event{"restore", 'g'})
	default:
		own.Name, own.Class = EventOf(o)
		next = c.Extra
		if !c.Exists {
			next = EventDel
		}
	}
	if !c.Existed && !c.Exists {
		return e
	}
	if c.As.Name != "" {
		own = c.As
	}
	if !c.Existed {
		e = e.add(c.Position, EventNew)
	}
	for _, event := range [...]Event{own, next} {
		if event.Name != "" {
			e = e.add(c.Position, event)
		}
	}
	return e
}

// replaced returns the event of an operation that either writes the key or just deletes it.
func (c *KeyChange) replaced(written Event) Event {
	if c.Exists {
		return written
	}
	return EventDel
}

// ChangesKey reports whether an operation with this result has changed the key that it targets.
func ChangesKey(o Op, res *Result) bool {
	return res.Done && res.Status == OK && !o.ReadOnly() && o.Target().Space == SpaceKey
}

// visitBoolAndEvents visits a boolean and optional events. Without events, the encoding is that of
// cluster version 2.
func visitBoolAndEvents(w *codec.Wire, b *bool, events *Events) {
	if !visitMarkedBool(w, b, len(*events) > 0) {
		return
	}
	w.Bytes((*[]byte)(events))
	w.Require(len(*events) > 0)
}
