package commands

import (
	"cmp"
	"slices"
	"strings"
	"sync/atomic"

	"kahuna/commands/command"
	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
)

// Keyspace notifications are off unless notify-keyspace-events enables them. The leader of a key's
// partition publishes an event after it applies the change. A transaction brings its events along
// (see op.Events). The hub queues the events, and keeps those of a key in order when its leader
// changes.

// eventClasses lists the letters of the setting. The index of a letter is the bit of its class.
const eventClasses = "g$lshzxetdnKEm"

const allClasses = "g$lshzxetd" // the expansion of A

// eventChannelPrefix starts the channel of every event.
const eventChannelPrefix = "__key"

// notifications is the setting of keyspace events.
type notifications struct {
	classes atomic.Uint32 // the enabled classes
}

// filter returns the classes that are published, or nil if no command can cause an event of theirs.
func (n *notifications) filter() op.EventFilter {
	classes := n.classes.Load()
	channels, ofNoCommand := class('K')|class('E'), class('x')|class('e')|class('d')|class('m')
	if classes&channels == 0 || classes&^(channels|ofNoCommand) == 0 {
		return nil
	}
	return func(letter byte) bool { return hasClass(classes, letter) }
}

func hasClass(classes uint32, letter byte) bool {
	bit := strings.IndexByte(eventClasses, letter)
	return bit >= 0 && classes&(1<<bit) != 0
}

func class(letter byte) uint32 { return 1 << strings.IndexByte(eventClasses, letter) }

// parseEvents parses the setting notify-keyspace-events.
func parseEvents(text string) (classes uint32, ok bool) {
	for _, letter := range []byte(strings.ReplaceAll(text, "A", allClasses)) {
		if strings.IndexByte(eventClasses, letter) < 0 {
			return 0, false
		}
		classes |= class(letter)
	}
	return classes, true
}

// eventsText formats the setting for CONFIG GET.
func eventsText(classes uint32) string {
	text := ""
	for i := range len(eventClasses) {
		if classes&(1<<i) != 0 {
			text += eventClasses[i : i+1]
		}
	}
	return strings.Replace(text, allClasses, "A", 1)
}

// CanonicalEvents returns a valid value of notify-keyspace-events as CONFIG GET shows it.
func CanonicalEvents(text string) string {
	classes, _ := parseEvents(text)
	return eventsText(classes)
}

// SetEvents applies a value of notify-keyspace-events on this node. An invalid one disables events.
func (h *Handler) SetEvents(text string) {
	classes, _ := parseEvents(text)
	h.events.classes.Store(classes)
}

// LoseEvents tells the subscribers on all nodes that they have missed keyspace events, by
// disconnecting them.
func (h *Handler) LoseEvents() { h.hub.LoseEvents(eventChannelPrefix) }

// Changed counts expired keys and publishes keyspace events for changes applied in partitions that
// this node leads. It does not block.
func (h *Handler) Changed(changes []mvcc.Change) {
	for i := range changes {
		if replacesExpired(&changes[i]) {
			h.Stats.Expired.Add(1)
		}
	}
	classes := h.events.classes.Load()
	if classes&(class('K')|class('E')) == 0 {
		return
	}
	changes = inTimestampOrder(changes)
	for len(changes) > 0 {
		n := 1
		for n < len(changes) && changes[n].Record.TS == changes[0].Record.TS {
			n++
		}
		h.committed(classes, changes[:n])
		changes = changes[n:]
	}
}

// inTimestampOrder sorts changes without modifying its argument. The state machine applies the steps of a
// shared commit key by key, and only their timestamps tell their order.
func inTimestampOrder(changes []mvcc.Change) []mvcc.Change {
	compare := func(a, b mvcc.Change) int { return cmp.Compare(a.Record.TS, b.Record.TS) }
	if slices.IsSortedFunc(changes, compare) {
		return changes
	}
	return slices.SortedStableFunc(slices.Values(changes), compare)
}

// replacesExpired reports whether the previous version of a key had expired. That is so for TTL
// expiry, and for a write that came before it. A flushed key does not expire.
func replacesExpired(c *mvcc.Change) bool {
	return c.Name.Space == op.SpaceKey && !c.WasFlushed && c.WasExpireAt != 0 && c.WasExpireAt <= c.Record.TS
}

// keyEvent is an event of a transaction.
type keyEvent struct {
	op.Event
	position uint64
	change   *mvcc.Change
}

// committed publishes the events of the changes at one timestamp, in the order of their operations.
func (h *Handler) committed(classes uint32, changes []mvcc.Change) {
	var events []keyEvent
	for i := range changes {
		c := &changes[i]
		if c.Name.Space != op.SpaceKey {
			continue
		}
		if len(c.Events) == 0 {
			h.keyChanged(classes, c)
			continue
		}
		first := len(events)
		c.Events.Each(func(position uint64, e op.Event) {
			if len(events) == first && replacesExpired(c) {
				events = append(events, keyEvent{op.EventExpired, position, c})
			}
			events = append(events, keyEvent{e, position, c})
		})
	}
	slices.SortStableFunc(events, func(a, b keyEvent) int { return cmp.Compare(a.position, b.position) })
	for _, e := range events {
		if e.Event == op.EventsLost {
			h.LoseEvents()
			return
		}
		h.notify(classes, e.Class, e.Name, e.change)
	}
}

// keyChanged publishes the events that the cause and the new version of a key imply.
func (h *Handler) keyChanged(classes uint32, c *mvcc.Change) {
	expired := replacesExpired(c)
	if expired {
		h.notify(classes, 'x', "expired", c)
		if c.Record.Deleted {
			return
		}
	}
	if (expired || !c.WasLive || c.WasFlushed) && !c.Record.Deleted {
		h.notify(classes, 'n', "new", c)
	}
	if c.Record.Type.Info().OwnEvents && !c.SameRev {
		h.collectionChanged(classes, c)
		return
	}
	if c.Cause == op.KindHashDelete && c.Record.Deleted {
		h.notify(classes, 'h', "hdel", c)
	}
	event, letter := eventOf(c)
	h.notify(classes, letter, event, c)
	if c.Cause == op.KindSet && c.Record.ExpireAt != 0 && c.Record.ExpireAt != c.WasExpireAt {
		h.notify(classes, 'g', "expire", c)
	}
}

func (h *Handler) collectionChanged(classes uint32, c *mvcc.Change) {
	if c.Event != "" {
		h.notify(classes, c.Cause.Info().Class, c.Event, c)
	}
	direct := c.Event != "" || c.Cause == op.KindDelete || c.Cause == op.KindExpire || c.Cause == op.KindDeleteRange || c.WasFlushed
	if c.Record.Deleted && direct {
		h.notify(classes, 'g', "del", c)
	}
}

// eventOf returns the event name and class of a change.
func eventOf(c *mvcc.Change) (event string, letter byte) {
	switch {
	case c.Record.Deleted:
		return "del", 'g'
	case c.SameRev && c.Record.ExpireAt == 0:
		return "persist", 'g'
	case c.SameRev:
		return "expire", 'g'
	}
	if info := c.Cause.Info(); info.Event != "" {
		return info.Event, info.Class
	}
	if c.Record.Type == op.TypeHash {
		return "hset", 'h'
	}
	return "set", '$'
}

// notify queues the enabled messages for an event of a change.
func (h *Handler) notify(classes uint32, letter byte, event string, c *mvcc.Change) {
	if !hasClass(classes, letter) {
		return
	}
	db, key := command.Itoa(int64(op.DatabaseOf(c.Name.Key))), op.ClientName(c.Name.Key)
	if classes&class('K') != 0 {
		channel := append([]byte("__keyspace@"+db+"__:"), key...)
		h.hub.PublishEvent(pubsub.Message{Channel: channel, Payload: []byte(event), Origin: c.Origin})
	}
	if classes&class('E') != 0 {
		channel := []byte("__keyevent@" + db + "__:" + event)
		h.hub.PublishEvent(pubsub.Message{Channel: channel, Payload: slices.Clone(key), Origin: c.Origin})
	}
}
