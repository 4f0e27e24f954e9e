package commands

import (
	"strings"
	"sync"
	"sync/atomic"

	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
	"kahuna/mvcc"
)

// Keyspace notifications are off unless notify-keyspace-events enables them. The leader of a key's
// partition publishes an event after it applies the change. Subscribers on every node receive it at
// most once. Events pass through a queue, because matching subscribers can be slow and must not
// stall the partition's apply loop.

// eventClasses lists the letters of the setting. The index of a letter is the bit of its class.
const eventClasses = "g$lshzxetdnKEm"

const allClasses = "g$lshzxetd" // the expansion of A

// notifications is the queue of keyspace events.
type notifications struct {
	classes atomic.Uint32 // the enabled classes

	mu           sync.Mutex // guards the fields below
	waiting      []pubsub.Message
	waitingBytes int  // size of waiting
	publishing   bool // a goroutine is draining the queue
}

// eventBytesMax limits the queue. Further events are dropped.
const eventBytesMax = 16 << 20

func class(letter byte) uint32 { return 1 << strings.IndexByte(eventClasses, letter) }

// parseEvents parses the setting notify-keyspace-events.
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

// Changed counts expired keys and publishes keyspace events for changes applied in partitions that
// this node leads. It does not block.
func (h *Handler) Changed(changes []mvcc.Change) {
	for i := range changes {
		if c := &changes[i]; c.Name.Space == op.SpaceKey && c.WasExpireAt != 0 && c.WasExpireAt <= c.Record.TS {
			h.stats.Expired.Add(1)
		}
	}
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

// eventOf returns the event name and class of a change.
func eventOf(c *mvcc.Change) (event string, letter byte) {
	switch {
	case c.Record.Deleted && c.Cause == op.KindDeleteExpired:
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

// put queues an event.
func (n *notifications) put(hub *pubsub.Hub, m pubsub.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	bytes := messageBytes(&m)
	if n.waitingBytes+bytes > eventBytesMax {
		return
	}
	n.waitingBytes += bytes
	n.waiting = append(n.waiting, m)
	if !n.publishing {
		n.publishing = true
		go n.publish(hub)
	}
}

// publish drains the queue.
func (n *notifications) publish(hub *pubsub.Hub) {
	for all := n.take(); len(all) > 0; all = n.take() {
		for _, m := range all {
			hub.Publish(m)
		}
	}
}

func (n *notifications) take() (all []pubsub.Message) {
	n.mu.Lock()
	defer n.mu.Unlock()
	all, n.waiting, n.waitingBytes = n.waiting, nil, 0
	n.publishing = len(all) > 0
	return all
}
