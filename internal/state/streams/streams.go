// Package streams implements the operations on streams and their consumer groups as pure functions
// over an mvcc.View. Package collection stores the rows, and rows.go defines them.
//
// Invariants:
//
//  1. No entry has an ID above the stream's last ID, and a new entry's ID is above it. So IDs rise
//     whatever the clock does.
//  2. Each pending entry has one row in the order of its group and one in that of its consumer.
//  3. An operation reads and writes only the paths to the rows that it returns or changes. Numbers
//     of rows come from ranks, so nothing else must be kept in step.
//
// All times come from View.Now. An operation whose status is not OK, or whose Done is false, has
// changed nothing.
package streams

import (
	"kahuna/internal/op"
	"kahuna/internal/state/collection"
	"kahuna/mvcc"
)

// Run runs an operation of this package. handled is false for any other operation.
func Run(v mvcc.View, o op.Op) (res op.Result, handled bool, err error) {
	rule := ruleOf(o)
	if rule == nil {
		return op.Result{}, false, nil
	}
	if v.Now() == op.MaxTimestamp && showsIdleTimes(o) {
		return op.Result{}, true, mvcc.ErrNeedsTime
	}
	res, err = collection.UseStream(v, o.Target().Key, func(c *collection.Stream) op.Result {
		s := open(c, v.Now())
		before := s.state
		res := rule(s)
		if res.Status != op.OK {
			return res
		}
		if s.state != before {
			c.SetState(s.state.encode())
		}
		res.Found = s.exists
		return res
	})
	return res, true, err
}

func showsIdleTimes(o op.Op) bool {
	if info, ok := o.(*op.StreamInfo); ok {
		return info.Full
	}
	return o.Kind() == op.KindGroupPending || o.Kind() == op.KindConsumerList
}

type rule func(*stream) op.Result

// ruleOf returns the rule of an operation on a stream, or nil.
func ruleOf(o op.Op) rule {
	switch o := o.(type) {
	case *op.StreamAdd:
		return func(s *stream) op.Result { return s.add(o) }
	case *op.StreamTrim:
		return func(s *stream) op.Result { return op.Result{Int: int64(s.trim(&o.Trim))} }
	case *op.StreamDelete:
		return func(s *stream) op.Result { return s.delete(o.IDs) }
	case *op.StreamSetID:
		return existing(func(s *stream) op.Result { return s.setID(o) })
	case *op.StreamRange:
		return func(s *stream) op.Result { return s.readRange(o) }
	case *op.StreamInfo:
		return existing(func(s *stream) op.Result { return s.describe(o) })
	case *op.GroupCreate:
		return func(s *stream) op.Result { return s.createGroup(o) }
	case *op.GroupDestroy:
		return existing(func(s *stream) op.Result { return s.destroyGroup(o.Group) })
	case *op.GroupAck:
		return func(s *stream) op.Result { return s.acknowledge(o) }
	case *op.GroupList:
		return existing((*stream).listGroups)
	}
	return groupRuleOf(o)
}

// groupRuleOf returns the rule of an operation that needs its group, or nil.
func groupRuleOf(o op.Op) rule {
	switch o := o.(type) {
	case *op.GroupSetID:
		return inGroup(o.Group, func(g *group) op.Result { return g.setID(o) })
	case *op.ConsumerCreate:
		return inGroup(o.Group, func(g *group) op.Result { return g.createConsumer(o.Consumer) })
	case *op.ConsumerDelete:
		return inGroup(o.Group, func(g *group) op.Result { return g.deleteConsumer(o.Consumer) })
	case *op.GroupRead:
		return asConsumer(o.Group, o.Consumer, func(c *consumer) op.Result { return c.read(o) })
	case *op.GroupClaim:
		return asConsumer(o.Group, o.Consumer, func(c *consumer) op.Result { return c.claim(o) })
	case *op.GroupAutoClaim:
		return asConsumer(o.Group, o.Consumer, func(c *consumer) op.Result { return c.autoClaim(o) })
	case *op.GroupProbe:
		return inGroup(o.Group, (*group).probe)
	case *op.GroupPending:
		return inGroup(o.Group, func(g *group) op.Result { return g.listPending(o) })
	case *op.GroupSummary:
		return inGroup(o.Group, (*group).summarize)
	case *op.ConsumerList:
		return inGroup(o.Group, (*group).listConsumers)
	}
	return nil
}

// existing returns a rule that fails for a missing key.
func existing(then rule) rule {
	return func(s *stream) op.Result {
		if !s.exists {
			return op.Result{Status: op.NotFound}
		}
		return then(s)
	}
}

// inGroup returns a rule that loads a group, calls then, and stores the group if it has changed.
func inGroup(name []byte, then func(*group) op.Result) rule {
	return existing(func(s *stream) op.Result {
		g := s.group(name)
		if g == nil {
			return op.Result{Status: op.NoGroup}
		}
		before := g.position
		res := then(g)
		if g.position != before {
			g.save()
		}
		return res
	})
}

// asConsumer returns a rule that loads or creates a consumer, calls then, and records the attempt.
func asConsumer(groupName, name []byte, then func(*consumer) op.Result) rule {
	return inGroup(groupName, func(g *group) op.Result {
		c, created := g.findOrAddConsumer(name)
		res := then(c)
		c.recordAttempt()
		if created {
			res.SetSideEffect()
		}
		return res
	})
}

// resultOf returns the result that has a view.
func resultOf(view op.StreamResult) (res op.Result) {
	res.SetStream(view)
	return res
}

// atMost limits a count to the range from 0 to n.
func atMost(count int64, n int) int { return int(max(min(count, int64(n)), 0)) }

// Tail is what blocked readers need to know about a version of a stream.
type Tail struct {
	LastID   op.StreamID
	Delivery op.DeliveryState
}

// TailOf decodes the record of a stream without its pages.
func TailOf(value []byte) (tail Tail, ok bool) {
	encoded, generation, ok := collection.StreamState(value)
	if !ok {
		return Tail{}, false
	}
	st, ok := decodeState(encoded)
	return Tail{st.lastID, op.DeliveryState{Generation: generation, Signals: st.signals}}, ok
}
