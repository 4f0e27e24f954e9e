package commands

import (
	"context"

	"kahuna/internal/op"
	"kahuna/internal/redis/pubsub"
)

// Before cluster version 3, the leader sees a transaction only as new values, which do not show how
// a list, set or sorted set was changed. The node that ran the transaction publishes those events
// after the commit.

// transactionEvents passes the messages for an operation of a transaction to send.
func (h *Handler) transactionEvents(o op.Op, res *op.Result, send func(pubsub.Message)) {
	classes := h.events.classes.Load()
	if classes&(class('K')|class('E')) == 0 || !res.Done || res.Status != op.OK || h.Backend.ClusterVersion() >= op.V3 {
		return
	}
	event, letter := op.EventOf(o)
	deleted := res.Collection().Len == 0
	switch o := o.(type) {
	case *op.Store:
		if !deleted {
			event, letter = string(o.Event), o.Type.Info().Class
		}
	case *op.Restore:
		if deleted = false; o.Type.Info().OwnEvents {
			event, letter = "restore", 'g'
		}
	case *op.Delete, *op.Expire:
		event, deleted = "", res.DeletedType().Info().OwnEvents
	default:
		if letter != 'l' && letter != 's' && letter != 'z' {
			return
		}
	}
	if event != "" {
		eventMessages(classes, letter, event, o.Target().Key, send)
	}
	if deleted {
		eventMessages(classes, 'g', "del", o.Target().Key, send)
	}
}

// atomic is Backend.Atomic with the events that the leader cannot publish.
func (h *Handler) atomic(ctx context.Context, ops []op.Op, watches []op.ReadVersion) ([]op.Result, bool, error) {
	results, done, err := h.Backend.Atomic(ctx, ops, watches)
	for i := 0; done && err == nil && i < len(results); i++ {
		h.transactionEvents(ops[i], &results[i], h.queueEvent)
	}
	return results, done, err
}
