package data

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"slices"
	"strconv"
	"time"

	"kahuna/commands/command"
	"kahuna/internal/cluster/router"
	"kahuna/internal/cluster/wait"
	"kahuna/internal/op"
	"kahuna/internal/redis/resp"
)

var errWrongType = resp.Error(command.StatusText[op.WrongType])

// blockedPop is a blocking popCommand outside a transaction.
type blockedPop struct {
	*popCommand
	consumer

	state popState
	got   popped
	err   error
}

// popState is the state of a blockedPop.
//
//	from                event                                          to
//	popNew              the first attempt finds nothing                popBlocked
//	popNew, popBlocked  an attempt takes elements or fails             popComplete
//	any                 the client has gone; elements are put back     popAbandoned
//
// Only popComplete has elements, so they are either delivered or put back.
type popState uint8

const (
	popNew popState = iota
	popBlocked
	popComplete
	popAbandoned
)

// popOrWait executes a blocking command outside a transaction.
func (b *popCommand) popOrWait(ctx context.Context, c *command.Call, received time.Time) (*command.Wait, error) {
	p := &blockedPop{popCommand: b, client: c.Client, conn: ctx, received: received}
	block, err := c.KeyWaits.TryKeys(ctx, wait.KeyCommand{Keys: distinctNames(b.keys), Type: p.typ, Try: p.tryFirst, TryLast: p.tryLast})
	if block == nil {
		return nil, p.finish(ctx, c, op.Outcome{Err: err})
	}
	p.state = popBlocked
	return &command.Wait{Timeout: b.wait, Begin: p.begin(block), Finish: p.finish}, nil
}

// distinctNames returns keys without repetitions and the empty name.
func distinctNames(keys [][]byte) (names [][]byte) {
	seen := map[string]bool{"": true}
	for _, key := range keys {
		if !seen[string(key)] {
			seen[string(key)] = true
			names = append(names, key)
		}
	}
	return names
}

// finish writes the reply. waited has the error of the wait.
func (p *blockedPop) finish(_ context.Context, c *command.Call, waited op.Outcome) error {
	if p.abandonIfGone() {
		return command.ErrClientGone
	}
	err := cmp.Or(p.err, waited.Err)
	if err == nil {
		p.reply(c.W, p.got)
	}
	return err
}

// tryFirst implements wait.KeyCommand.Try.
func (p *blockedPop) tryFirst(keys [][]byte, reserved []bool) wait.TryResult {
	return p.attempt(func(ctx context.Context, c *command.Call) (wait.TryResult, error) {
		return p.take(ctx, c, keys, reserved)
	})
}

// tryLast implements wait.KeyCommand.TryLast.
func (p *blockedPop) tryLast(keys [][]byte) wait.TryResult {
	last, multi := len(keys)-1, &op.Multi{}
	for _, key := range keys[:last] {
		multi.Ops = append(multi.Ops, &op.Absent{Key: key})
	}
	multi.Ops = append(multi.Ops, p.popOp(keys[last]))
	return p.attempt(func(ctx context.Context, c *command.Call) (_ wait.TryResult, err error) {
		out := c.Doer.Do(ctx, []op.Op{multi})[0]
		switch {
		case out.Err != nil && !errors.Is(out.Err, router.ErrParted) && !errors.Is(out.Err, router.ErrTooLarge):
			return wait.Complete, out.Err
		case !out.Done || out.Sub[last].Status != op.OK:
			return wait.Reserved, nil
		}
		c.NoteChanges(multi.Ops[last:], command.Outcomes(out.Sub[last:]))
		p.got.key = keys[last]
		p.got.elements, err = elementsOf(&out.Sub[last])
		if len(p.got.elements) == 0 {
			return wait.Empty, err
		}
		return wait.Complete, err
	})
}

// attempt makes one attempt with take, which sets p.got.
func (p *blockedPop) attempt(take func(context.Context, *command.Call) (wait.TryResult, error)) wait.TryResult {
	result, err := p.consume(take)
	p.err = err
	if err != nil || result != wait.Complete {
		p.got = popped{}
	}
	if result == wait.Complete {
		p.state = popComplete
		p.abandonIfGone() // before the next waiter is woken, which keeps the order of the elements
	}
	return result
}

// take pops from the first of keys that has elements, unless that key is reserved.
func (p *blockedPop) take(ctx context.Context, c *command.Call, keys [][]byte, reserved []bool) (result wait.TryResult, err error) {
	if !slices.Contains(reserved, true) {
		p.got, err = p.popFirst(ctx, c, keys)
		switch {
		case err == errWrongType && p.state == popBlocked: // as in Redis, only the destination's type ends a wait
		case len(p.got.elements) == 0:
			return wait.Empty, err
		default:
			return wait.Complete, err
		}
	}
	// Redis serves a blocked client as soon as one of its keys has elements. The key that a snapshot
	// selects therefore stays the right one, even if a key before it gets elements before the pop.
	if p.state == popBlocked && p.to == nil || !slices.Contains(reserved, false) {
		return p.inspect(ctx, c, keys, reserved)
	}
	err = c.Transact(ctx, func(tx *command.Call) (err error) {
		result, err = p.inspect(ctx, tx, keys, reserved)
		return err
	})
	return result, err
}

// popFirst pops from the first of keys that has elements. If that needs a transaction, the whole
// command runs at the leader, so that it does not lose to other writes of the keys.
func (p *blockedPop) popFirst(ctx context.Context, c *command.Call, keys [][]byte) (popped, error) {
	if len(keys) == 1 && p.to == nil {
		return p.popFrom(ctx, c, keys[0])
	}
	c.Ships = true
	got, err := p.try(ctx, c)
	c.Ships = false
	if reply, ok := err.(command.LeaderReply); ok {
		return p.decodeReply(reply, op.DatabaseOf(keys[0]))
	}
	return got, err
}

// inspect is take for keys that may be reserved or have another type. It reads them before it pops.
func (p *blockedPop) inspect(ctx context.Context, c *command.Call, keys [][]byte, reserved []bool) (wait.TryResult, error) {
	p.got = popped{}
	reads := make([]op.Op, len(reserved))
	for i := range reads {
		reads[i] = &op.GetRaw{Key: keys[i]}
	}
	out, err := c.ReadAll(ctx, reads, c.Limits.FirstError)
	for i := range out {
		switch {
		case !out[i].Found:
		case out[i].Key().Type != p.typ:
			if p.state == popNew {
				return wait.Complete, errWrongType
			}
		case reserved[i]:
			return wait.Reserved, nil
		default:
			p.got, err = p.popFrom(ctx, c, keys[i])
			if !c.InTxn && (err == errWrongType || err == nil && len(p.got.elements) == 0) {
				return wait.Empty, nil // The key has changed since the snapshot.
			}
			return wait.Complete, err
		}
	}
	return wait.Empty, err
}

// decodeReply decodes the RESP2 reply of the command. Its bulk strings are the key, except after a
// move, and then the elements.
func (p *blockedPop) decodeReply(reply command.LeaderReply, db op.DB) (popped, error) {
	var all [][]byte
	d := resp.NewDecoder(reply)
	for t, err := d.Next(); err == nil; t, err = d.Next() {
		if t.Kind == '-' {
			return popped{}, resp.Error(t.Text)
		}
		if t.Kind == '$' && t.Int >= 0 {
			all = append(all, t.Text)
		}
	}
	if len(all) == 0 || p.to != nil {
		return popped{p.keys[0], all}, nil
	}
	got := popped{db.Qualify(all[0]), all[1:]}
	for i := 1; p.typ == op.TypeSortedSet && i < len(got.elements); i += 2 {
		score, err := strconv.ParseFloat(string(got.elements[i]), 64)
		if err != nil {
			return popped{}, err
		}
		got.elements[i] = binary.BigEndian.AppendUint64(nil, math.Float64bits(score))
	}
	return got, nil
}

// abandonIfGone reports whether the client has gone, and then puts back what was taken for it.
func (p *blockedPop) abandonIfGone() bool {
	if p.gone() {
		if len(p.got.elements) > 0 {
			_ = p.putBack(context.WithoutCancel(p.conn), p.client.Host.Background()) // there is no client to report a failure to
		}
		p.state, p.got = popAbandoned, popped{}
	}
	return p.state == popAbandoned
}

// putBack returns the popped elements to the end that they came from. A moved element returns only
// if it is still in the destination.
func (p *blockedPop) putBack(ctx context.Context, c *command.Call) error {
	if p.typ == op.TypeSortedSet {
		_, err := c.One(ctx, &op.SortedAdd{Key: p.got.key, Members: scoredOf(p.got.elements), IfMissing: true})
		return err
	}
	slices.Reverse(p.got.elements)
	push := &op.ListPush{Key: p.got.key, Elements: p.got.elements, Left: p.first}
	if p.to == nil {
		_, err := c.One(ctx, push)
		return err
	}
	remove := &op.ListRemove{Key: p.to, Element: p.got.elements[0], Count: -1}
	if p.toLeft {
		remove.Count = 1
	}
	return c.Transact(ctx, func(tx *command.Call) error {
		removed, err := tx.One(ctx, remove)
		if err == nil && removed.Int > 0 {
			_, err = tx.One(ctx, push)
		}
		return err
	})
}
