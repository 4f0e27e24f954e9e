package node

import (
	"context"
	"encoding/binary"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/interest"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
)

// links are the connections to the nodes that may see changes first which readers here wait for: every other node, for each tells only of
// what it leads. At each of them this node has a session with all that it is interested in, and one call in flight that
// waits until something of it has changed. When a session is lost, or could not be had, whatever had changed meanwhile was not told: so once
// a link has begun anew, everybody is woken.
type links struct {
	n   *Node
	ctx context.Context

	cancel  context.CancelFunc
	running sync.WaitGroup // of links; added to under mu
	mu      sync.Mutex     // guards what follows, and the links' fields; never held across a wait
	next    uint64         // the numbers of interests and of sessions
	watches map[uint64]*linked
	byNode  map[string]*link
}

// linked is an interest as other nodes know it.
type linked struct {
	id    uint64
	watch *interest.Watch
	wake  func()
}

// link is the one to a node.
type link struct {
	l       *links
	node    string
	session uint64             // 0: none that has begun
	late    []*linked          // came while a session begins
	gone    []uint64           // the other node is still to be told that nobody waits for them
	lost    context.CancelFunc // ends the call that waits
}

// pollSlice is how long one call waits at another node.
const pollSlice = 10 * time.Second

// linkUnit is how many interests go into one message.
const linkUnit = 256

func newLinks(n *Node) *links {
	l := &links{n: n, watches: map[uint64]*linked{}, byNode: map[string]*link{}}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// close is for when nobody waits for anything any more.
func (l *links) close() {
	l.cancel()
	l.running.Wait()
}

// add tells the other nodes of an interest. When it returns, each of them knows, or wake is called once it does.
func (l *links) add(ctx context.Context, w *interest.Watch, wake func()) *linked {
	l.mu.Lock()
	l.next++
	added := &linked{l.next, w, wake}
	l.watches[added.id] = added
	l.follow()
	type known struct {
		to      *link
		session uint64
	}
	var tell []known
	for _, to := range l.byNode {
		if to.late = append(to.late, added); to.session != 0 {
			to.late = nil
			tell = append(tell, known{to, to.session})
		}
	}
	l.mu.Unlock()
	var telling sync.WaitGroup
	for _, k := range tell {
		telling.Go(func() {
			if err := k.to.tell(ctx, k.session, false, []*linked{added}); err != nil {
				k.to.lose(k.session)
			}
		})
	}
	telling.Wait()
	return added
}

func (l *links) remove(w *linked) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.watches, w.id)
	for _, to := range l.byNode {
		to.gone = append(to.gone, w.id) // also while a session begins, which may have it
	}
}

// members sees to it that there is a link to each node, when anybody waits for anything.
func (l *links) members() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.follow()
}

// follow is members with l.mu held.
func (l *links) follow() {
	if len(l.watches) == 0 {
		return
	}
	for _, node := range l.n.Others() {
		if l.byNode[node] == nil {
			to := &link{l: l, node: node, lost: func() {}}
			l.byNode[node] = to
			l.running.Go(to.run)
		}
	}
}

// run keeps a session until nobody here waits for anything any more, or the node has left.
func (k *link) run() {
	for pause := router.BackoffMin; k.wanted(); pause = min(2*pause, time.Second) {
		if session := k.begin(); session != 0 {
			pause = router.BackoffMin
			for k.poll(session) == nil {
				if !k.wanted() {
					return
				}
			}
			k.lose(session)
		}
		if !clock.Pause(k.l.ctx, pause) {
			return
		}
	}
}

// wanted tells whether the link is to go on; when not, it is gone.
func (k *link) wanted() bool {
	others := k.l.n.Others()
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	if len(k.l.watches) > 0 && slices.Contains(others, k.node) {
		return true
	}
	delete(k.l.byNode, k.node)
	return false
}

// begin makes a session with everything that anybody waits for, and wakes them all. 0: it has failed.
func (k *link) begin() (session uint64) {
	k.l.mu.Lock()
	k.l.next++
	session, k.late, k.gone = k.l.next, nil, nil
	all := slices.Collect(maps.Values(k.l.watches))
	k.l.mu.Unlock()
	for first := true; first || len(all) > 0; first = false {
		n := min(len(all), linkUnit)
		if err := k.tell(k.l.ctx, session, first, all[:n]); err != nil {
			return 0
		}
		if all = all[n:]; len(all) == 0 {
			all = k.begun(session)
		}
	}
	k.l.wakeAll()
	return session
}

// begun gives what came meanwhile; when there is nothing, the session counts from now on.
func (k *link) begun(session uint64) []*linked {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	late := k.late
	if k.late = nil; len(late) == 0 {
		k.session = session
	}
	return late
}

func (l *links) wakeAll() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, w := range l.watches {
		w.wake()
	}
}

// lose ends a session that the other node does not know, or does not answer to.
func (k *link) lose(session uint64) {
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	if k.session == session {
		k.session = 0
		k.lost()
	}
}

var errNoSession = errors.New("cluster: the other node does not know the session")

// The first byte of an answer to rpc.WatchUpdate and rpc.WatchPoll.
const (
	sessionKnown   byte = 0
	sessionUnknown byte = 1
)

func sessionAnswer(b []byte) (*codec.Decoder, error) {
	switch {
	case len(b) == 0 || b[0] > sessionUnknown:
		return nil, rpc.ErrBadResponse
	case b[0] == sessionUnknown:
		return nil, errNoSession
	}
	return codec.NewDecoder(b[1:]), nil
}

func (k *link) head(session uint64) []byte {
	return binary.AppendUvarint(appendText(nil, k.l.n.identity.Node()), session)
}

// tell adds interests to a session, which begins with them if first.
func (k *link) tell(ctx context.Context, session uint64, first bool, watches []*linked) error {
	b := append(k.head(session), flag(first))
	b = binary.AppendUvarint(b, uint64(len(watches)))
	for _, w := range watches {
		b = binary.AppendUvarint(b, w.id)
		b = binary.AppendUvarint(b, uint64(w.watch.Space))
		b = appendText(b, w.watch.Prefix)
	}
	ctx, cancel := context.WithTimeout(ctx, k.l.n.router.AttemptTimeout())
	defer cancel()
	answer, err := k.l.n.hub.Call(ctx, k.node, rpc.WatchUpdate, b)
	if err == nil {
		_, err = sessionAnswer(answer)
	}
	return err
}

// poll waits for a time until anything has changed, and wakes whom it concerns.
func (k *link) poll(session uint64) error {
	ctx, cancel := context.WithTimeout(k.l.ctx, pollSlice+k.l.n.router.AttemptTimeout())
	defer cancel()
	k.l.mu.Lock()
	if k.session != session {
		k.l.mu.Unlock()
		return errNoSession
	}
	gone := k.gone
	k.gone, k.lost = nil, cancel
	k.l.mu.Unlock()
	b := binary.AppendUvarint(k.head(session), uint64(pollSlice.Milliseconds()))
	b = binary.AppendUvarint(b, uint64(len(gone)))
	for _, id := range gone {
		b = binary.AppendUvarint(b, id)
	}
	answer, err := k.l.n.hub.Call(ctx, k.node, rpc.WatchPoll, b)
	if err != nil {
		return err
	}
	r, err := sessionAnswer(answer)
	if err != nil {
		return err
	}
	var changed []uint64
	for range r.Uint() {
		if changed = append(changed, r.Uint()); r.Bad() {
			return rpc.ErrBadResponse
		}
	}
	k.l.mu.Lock()
	defer k.l.mu.Unlock()
	for _, id := range changed {
		if w := k.l.watches[id]; w != nil {
			w.wake()
		}
	}
	return nil
}
