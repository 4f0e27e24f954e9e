package node

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/raftgroup"
)

// waitLinks are the ways to the nodes where clients of this node wait long for locks, or many do. At each of them this node has a session
// (waitsessions.go) with all who wait there, and one call in flight that waits until some of them have ended. So who waits costs no call
// and no goroutine on either node, and nothing happens while nothing happens.
//
// What holds: each standing is ended once, by what the other node says, by its own time, or because the session is lost. Then its end
// is not known, if the other node had been told of it, and it asks again with the same owner.
type waitLinks struct {
	r      *LockWaits
	mu     sync.Mutex // guards what follows, and the links' fields; never held across a wait
	last   uint64     // the numbers of sessions and of standings; no other run of this node has given them
	byNode map[string]*waitLink
}

// waitLink is a session at a node.
type waitLink struct {
	l       *waitLinks
	node    string
	session uint64
	waits   map[uint64]*standing
	fresh   []*standing // of them, those that the other node is to be told of
	gone    []uint64    // nobody waits for them any more, which it is to be told
	telling bool
	polling bool
	polls   uint64 // so many calls that wait have been made; for pollAll only
	known   bool   // the other node has the session
	lost    bool
}

// standing is a waiting that stands at another node.
type standing struct {
	number    uint64
	partition uint32
	w         *waiting
	told      bool        // the other node may know of it
	left      bool        // nobody waits for it any more; the other node is still to tell how it ended
	unwatch   func() bool // its context
}

const (
	// pollGrace is how soon the next call that waits has to come.
	pollGrace = 2 * time.Second
	// endsUnit is how many ends go into one message.
	endsUnit = 4096
)

// begin is for a node that starts. Another one may still keep the session that it had there before, and ends that nobody has taken.
func (l *waitLinks) begin(r *LockWaits) { l.r, l.last = r, uint64(time.Now().UnixNano()) }

// stand has an owner wait at a node for its turn. The end is told to w.ended, or is that of w.
func (l *waitLinks) stand(node string, id uint32, w *waiting) {
	l.mu.Lock()
	defer l.mu.Unlock()
	k := l.byNode[node]
	if k == nil {
		l.last++
		k = &waitLink{l: l, node: node, session: l.last, waits: map[uint64]*standing{}}
		if l.byNode == nil {
			l.byNode = map[string]*waitLink{}
		}
		l.byNode[node] = k
	}
	l.last++
	s := &standing{number: l.last, partition: id, w: w}
	k.waits[s.number] = s
	k.fresh = append(k.fresh, s)
	s.unwatch = context.AfterFunc(w.ctx, func() { k.over(s) })
	k.tell()
}

// tell has the other node told of what is new; l.mu is held.
func (k *waitLink) tell() {
	if !k.telling && !k.lost {
		k.telling = true
		k.l.r.running.Go(k.tellAll)
	}
}

func (k *waitLink) tellAll() {
	for {
		fresh, gone, first := k.news()
		if len(fresh)+len(gone) == 0 {
			return
		}
		if err := k.tellOnce(fresh, gone, first); err != nil {
			k.lose(fresh, err)
			return
		}
		k.poll()
	}
}

// news takes what the other node is to be told next. Nothing: this goroutine is not needed any more.
func (k *waitLink) news() (fresh []*standing, gone []uint64, first bool) {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	for len(k.fresh) > 0 && len(fresh) < linkUnit {
		if s := k.fresh[0]; k.waits[s.number] == s {
			s.told = true
			fresh = append(fresh, s)
		}
		k.fresh = k.fresh[1:]
	}
	if len(k.fresh) == 0 {
		k.fresh = nil
	}
	gone, k.gone = k.gone, nil
	k.telling = len(fresh)+len(gone) > 0
	return fresh, gone, !k.known
}

func (k *waitLink) head() []byte {
	return binary.AppendUvarint(appendText(nil, k.l.r.self), k.session)
}

// tellOnce tells the other node of some who wait, and of some who don't any more.
func (k *waitLink) tellOnce(fresh []*standing, gone []uint64, first bool) error {
	b := append(k.head(), flag(first))
	b = binary.AppendUvarint(b, uint64(len(fresh)))
	for _, s := range fresh {
		b = binary.AppendUvarint(b, s.number)
		b = binary.AppendUvarint(b, uint64(s.partition))
		b = binary.AppendUvarint(b, uint64(max(s.w.left(), time.Millisecond).Milliseconds()))
		b = binary.AppendUvarint(b, uint64(s.w.waited()))
		b = appendText(b, string(op.Append(nil, s.w.ask)))
	}
	b = binary.AppendUvarint(b, uint64(len(gone)))
	for _, number := range gone {
		b = binary.AppendUvarint(b, number)
	}
	ctx, cancel := context.WithTimeout(k.l.r.ctx, k.l.r.AttemptTimeout())
	defer cancel()
	answer, err := k.l.r.hub.Call(ctx, k.node, rpc.LockWaitUpdate, b)
	if err == nil {
		_, err = sessionAnswer(answer)
	}
	return err
}

// poll sees to it that somebody waits for ends.
func (k *waitLink) poll() {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	k.known = true
	if !k.polling && !k.lost {
		k.polling = true
		k.l.r.running.Go(k.pollAll)
	}
}

func (k *waitLink) pollAll() {
	for k.wanted() {
		k.polls++
		if err := k.pollOnce(); err != nil {
			k.lose(nil, err)
			return
		}
	}
}

// wanted tells whether anybody waits at the node; if not, the session is given up.
func (k *waitLink) wanted() bool {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	if len(k.waits) > 0 || k.telling {
		return !k.lost
	}
	k.end()
	return false
}

// end takes the link out of the table; l.mu is held.
func (k *waitLink) end() {
	if k.lost = true; k.l.byNode[k.node] == k {
		delete(k.l.byNode, k.node)
	}
}

// pollOnce waits for a time until some have ended, and tells them.
func (k *waitLink) pollOnce() error {
	ctx, cancel := context.WithTimeout(k.l.r.ctx, waitSlice+k.l.r.AttemptTimeout())
	defer cancel()
	b := binary.AppendUvarint(binary.AppendUvarint(k.head(), k.polls), uint64(waitSlice.Milliseconds()))
	answer, err := k.l.r.hub.Call(ctx, k.node, rpc.LockWaitPoll, b)
	if err != nil {
		return err
	}
	r, err := sessionAnswer(answer)
	if err != nil {
		return err
	}
	for range r.Uint() {
		number, end := r.Uint(), r.Text()
		if r.Bad() {
			return rpc.ErrBadResponse
		}
		if s := k.take(number); s != nil && s.left {
			if results, err := k.l.r.DecodeResponse(s.partition, k.node, []byte(end), 1); err == nil {
				k.l.r.giveBack(s.w.ask, &results[0])
			}
		} else if s != nil {
			k.ended(s, []byte(end))
		}
	}
	return nil
}

// take ends a standing; nil: it has ended.
func (k *waitLink) take(number uint64) *standing {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	s := k.waits[number]
	if s != nil {
		delete(k.waits, number)
		s.unwatch()
	}
	return s
}

// ended goes on with a wait that has ended at the other node.
func (k *waitLink) ended(s *standing, end []byte) {
	a := attempt{leave: func() {}} // it has left
	results, err := k.l.r.DecodeResponse(s.partition, k.node, end, 1)
	if a.err = err; err == nil {
		a.res = results[0]
	}
	if err == nil && a.res.Done && !a.res.Status.Bounce() {
		s.w.then(op.Outcome{Result: a.res})
		return
	}
	a.more = err == nil && a.res.Status == op.OK && !a.res.Found && s.w.ctx.Err() == nil
	k.l.r.running.Go(func() { s.w.ended(&a) })
}

// over ends a standing that nobody waits for any more. If only its time is over, the other node soon tells how it ended.
func (k *waitLink) over(s *standing) {
	if errors.Is(s.w.ctx.Err(), context.Canceled) {
		k.leave(s, s.w.ctx.Err())
		return
	}
	time.AfterFunc(k.l.r.Timeout(), func() { k.leave(s, partition.ErrUncertain) })
}

// leave ends a standing with an error, unless it has ended, and tells the other node.
func (k *waitLink) leave(s *standing, why error) {
	k.l.mu.Lock()
	there := k.waits[s.number] == s && !s.left
	switch {
	case there && s.told:
		s.left = true
		k.gone = append(k.gone, s.number)
		k.tell()
	case there:
		delete(k.waits, s.number)
	}
	k.l.mu.Unlock()
	if !there {
		return
	}
	k.l.r.running.Go(func() { s.w.ended(&attempt{err: why, leave: func() {}}) })
}

// lose ends a session that the other node does not know, or does not answer to. What it was just told of has not begun there if it could
// not be reached.
func (k *waitLink) lose(telling []*standing, why error) {
	k.l.mu.Lock()
	waits, known := k.waits, k.known
	k.waits = map[uint64]*standing{}
	k.telling = false
	k.end()
	if errors.Is(why, raftgroup.ErrUnreachable) {
		for _, s := range telling {
			s.told = false
		}
	}
	k.l.mu.Unlock()
	for _, s := range waits {
		if s.unwatch(); s.left {
			continue
		}
		a := attempt{err: fmt.Errorf("%w: %w", partition.ErrNotLeader, why), leave: func() {}}
		if s.told {
			a.err = fmt.Errorf("%w: %w", partition.ErrUncertain, why)
		}
		s.w.sliced = !known && !s.told // as at a node of a version that knows no such sessions
		k.l.r.SetHint(s.partition, "")
		k.l.r.running.Go(func() { s.w.ended(&a) })
	}
}
