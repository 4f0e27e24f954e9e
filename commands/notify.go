package commands

import (
	"strings"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
)

// Keyspace notifications, as in Redis: off unless the setting notify-keyspace-events says which. They are told by the node that
// leads a key's partition when it has applied the change, to subscribers on every node, at most once. They wait in a queue, for to find out
// who listens may take long, and the partition applies nothing meanwhile.

// eventClasses are the letters of the setting; the bit of a class is its place.
const eventClasses = "g$lshzxetdnKEm"

const allClasses = "g$lshzxetd" // what A stands for

// notifications are the events that are told.
type notifications struct {
	classes atomic.Uint32 // which; 0: none

	mu      sync.Mutex // guards what follows
	waiting []pubsub.Message
	held    int  // bytes of those
	telling bool // a goroutine publishes them
}

// eventBytesMax bounds what waits. More is dropped.
const eventBytesMax = 16 << 20

func class(letter byte) uint32 { return 1 << strings.IndexByte(eventClasses, letter) }

// parseEvents reads the setting notify-keyspace-events.
func parseEvents(text string) (classes uint32, ok bool) {
	for i := range len(text) {
		switch c := text[i]; {
		case c == 'A':
			for j := range len(allClasses) {
				classes |= class(allClasses[j])
			}
		case strings.IndexByte(eventClasses, c) < 0:
			return 0, false
		default:
			classes |= class(c)
		}
	}
	return classes, true
}

// eventsText is the setting as CONFIG GET shows it.
func eventsText(classes uint32) string {
	text := ""
	for i := range len(eventClasses) {
		if classes&(1<<i) != 0 {
			text += eventClasses[i : i+1]
		}
	}
	return strings.Replace(text, allClasses, "A", 1)
}

// Changed is told of what was applied in partitions that this node leads, and tells who listens. It does not wait.
func (h *Handler) Changed(changes []mvcc.Change) {
	classes := h.events.classes.Load()
	if classes&(class('K')|class('E')) == 0 {
		return
	}
	for i := range changes {
		c := &changes[i]
		if c.Name.Space != op.SpaceKey {
			continue
		}
		if c.Cause == op.KindHashDelete && c.Record.Deleted {
			h.notify(classes, 'h', "hdel", c.Name.Key)
		}
		event, letter := eventOf(c)
		if !c.WasLive && !c.Record.Deleted {
			h.notify(classes, 'n', "new", c.Name.Key)
		}
		h.notify(classes, letter, event, c.Name.Key)
		if c.Cause == op.KindSet && c.Record.ExpireAt != 0 && !c.Record.Deleted {
			h.notify(classes, 'g', "expire", c.Name.Key)
		}
	}
}

// eventOf names what became of a key, and the class it belongs to.
func eventOf(c *mvcc.Change) (event string, letter byte) {
	switch {
	case c.Record.Deleted && c.Cause == op.KindSweep:
		return "expired", 'x'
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
	if c.Record.Type == mvcc.TypeHash {
		return "hset", 'h'
	}
	return "set", '$'
}

func (h *Handler) notify(classes uint32, letter byte, event string, key []byte) {
	if classes&class(letter) == 0 {
		return
	}
	if classes&class('K') != 0 {
		h.events.put(h.hub, pubsub.Message{Channel: append([]byte("__keyspace@0__:"), key...), Payload: []byte(event)})
	}
	if classes&class('E') != 0 {
		h.events.put(h.hub, pubsub.Message{Channel: []byte("__keyevent@0__:" + event), Payload: append([]byte(nil), key...)})
	}
}

// put has an event published soon.
func (n *notifications) put(hub *pubsub.Hub, m pubsub.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	bytes := heldBytes(&m)
	if n.held+bytes > eventBytesMax {
		return
	}
	n.held += bytes
	n.waiting = append(n.waiting, m)
	if !n.telling {
		n.telling = true
		go n.tell(hub)
	}
}

// tell publishes events until none wait.
func (n *notifications) tell(hub *pubsub.Hub) {
	for all := n.take(); len(all) > 0; all = n.take() {
		for _, m := range all {
			hub.Publish(m)
		}
	}
}

func (n *notifications) take() (all []pubsub.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all, n.waiting, n.held = n.waiting, nil, 0
	n.telling = len(all) > 0
	return all
}
