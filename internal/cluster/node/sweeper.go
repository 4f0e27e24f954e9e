package node

import (
	"bytes"
	"context"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/op"
	"kahuna/internal/storage"
	"kahuna/mvcc"
)

const (
	sweepInterval = 500 * time.Millisecond
	sweepUnit     = 512 // names at once

	// Most rounds begin where the last one has left nothing, less sweepBehindMS: what was swept is walked over until the store is
	// compacted, which on a node with little to do is for ever. What comes later, as with a replica, waits for a round from the beginning.
	sweepBehindMS = 10_000
	sweepWhole    = 20 // rounds from one of those to the next
)

// sweep deletes what is past its expiry, in the partitions that this node leads, until the node stops. It goes round through what is
// due, so that names with intents, which can't be swept, do not keep the others from it.
func (n *Node) sweep() {
	wait := sweepInterval
	var begin sweepBegin
	var from []byte // where to go on in the list of due times; nil: a new round
	for clock.Pause(n.ctx, wait) {
		wait = sweepInterval
		if !n.tends() {
			continue
		}
		now, err := n.router.Now(n.ctx, 1)
		if err != nil {
			continue
		}
		if from == nil {
			from = begin.next()
		}
		ops, first, next, err := n.due(from, now)
		if err != nil {
			n.fault(err)
			return
		}
		begin.saw(first, now)
		if n.sweepAll(ops) == 0 || next == nil {
			from = next
		} else {
			from, wait = next, time.Millisecond // there is more
		}
	}
}

// sweepBegin is where rounds begin.
type sweepBegin struct {
	rounds int
	left   []byte // the first that the present round has seen, or where it would have to be; nil: it has looked at nothing yet
}

// next is where a new round begins.
func (b *sweepBegin) next() []byte {
	from := b.left
	if b.rounds%sweepWhole == 0 || from == nil {
		from = storage.AppendDuePrefix(nil, 0)
	}
	b.rounds++
	b.left = nil
	return from
}

// saw notes the first that was found at a time; nil: there was nothing.
func (b *sweepBegin) saw(first []byte, now op.Timestamp) {
	if b.left != nil {
		return // it goes on behind that
	}
	b.left = storage.AppendDuePrefix(nil, now.Add(-sweepBehindMS))
	if first != nil && bytes.Compare(first, b.left) < 0 {
		b.left = first
	}
}

// sweepAll sweeps names and tells how many were. It does not wait for transactions that are in the way. It goes on when the disk is nearly full
// and clients' writes are refused: one that is full of what has expired would stay so for ever.
func (n *Node) sweepAll(ops []op.Op) (done int) {
	if len(ops) == 0 || !n.disk.mayFree() {
		return 0
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.RequestTimeout)
	defer cancel()
	for _, out := range n.router.TryOnLowDisk(ctx, ops) {
		if out.Err == nil && out.Done {
			done++
		}
	}
	return done
}

// due lists versions whose time has passed, from a place on, and tells the first that is there, whoever leads it, and where to go on when
// there are more. Whether its time has passed is judged again at the sweep's own timestamp.
func (n *Node) due(from []byte, now op.Timestamp) (ops []op.Op, first, next []byte, err error) {
	snap := n.store.Snapshot()
	defer snap.Close()
	err = snap.Scan(from, storage.AppendDuePrefix(nil, now+1), false, true, func(key, _ []byte) (bool, error) {
		if first == nil {
			first = append([]byte(nil), key...)
		}
		if len(ops) == sweepUnit {
			next = append([]byte(nil), key...)
			return false, nil
		}
		_, name, err := storage.ParseDue(key)
		if err != nil {
			return false, err
		}
		if !n.leads(name) {
			return true, nil
		}
		ts, err := mvcc.CurrentTimestamp(snap, name)
		if err != nil {
			return false, err
		}
		ops = append(ops, &op.Sweep{Name: copyName(name), TS: ts})
		return true, nil
	})
	return ops, first, next, err
}

func copyName(n op.Name) op.Name {
	return op.Name{Space: n.Space, Key: append([]byte(nil), n.Key...), Sub: append([]byte(nil), n.Sub...)}
}
