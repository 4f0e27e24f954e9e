package node

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"kahuna/internal/base/clock"
	"kahuna/internal/base/taskgroup"
	"kahuna/internal/cluster/router"
	"kahuna/internal/net/rpc"
)

// KeyListener is told which keys may have changed, anywhere in the cluster. It is called from several goroutines and must not wait.
type KeyListener interface {
	// Changed tells of keys that may have changed.
	Changed(keys []string)
	// Lost tells that any key may have changed.
	Lost()
}

// keyFeed tells the listener on this node which keys change, wherever they are led. At every node, this one among them, it has a session
// (keyhearers.go) with one call in flight that waits until keys have changed there. The listener names no keys: it is told of all.
//
// What is promised: the listener is told of a change, or Lost is called, at most keyFeedBound after the change was acknowledged, and both
// after the change can be read. So who had read a key before it changed, and was noted by the listener before he read, learns of it.
//
// Why that holds. An answer may bear claims: the other node proves that it led certain partitions at some moment after this node has asked,
// and that everything acknowledged before then is in this answer or was in one before, if it is noted in that session and term.
//
//  1. A claim that goes on with one of before (the same session, term and range) hides nothing. Any other claim follows a time of which
//     nothing is known: a new leader, a session lost, a range that was split. Then Lost is called.
//  2. A partition is covered as of the moment at which the last claim for it was asked for. While the ranges that are covered as of less
//     than the bound ago are not the whole space, Lost is called over and over. It does not matter why that is: a leader that died, was
//     cut off or deposed, this node's own links, a node that is too old to be asked.
//  3. What a transaction has committed at its home may be acknowledged before the intents on other keys are resolved, which is when
//     those change. So each claim comes with the keys that have intents.
//  4. What expires is swept by a log entry, and that is a change like others.
type keyFeed struct {
	n       *Node
	ctx     context.Context
	cancel  context.CancelFunc
	running taskgroup.Group // loops
}

// keyRun is the feed for one listener.
type keyRun struct {
	n      *Node
	ctx    context.Context
	l      KeyListener
	begin  func(loop func()) // runs a loop that stopping waits for
	mu     sync.Mutex        // guards what follows; never held across a wait nor while the listener is called
	loops  map[string]struct{}
	next   uint64 // the numbers of sessions
	cover  coverage
	lostAt time.Duration // Lost was called last, on the monotonic clock
}

const (
	// keyFeedBound is the bound on what is not known, see keyFeed.
	keyFeedBound = 3 * time.Second
	// keyFeedLook is how often it is looked whether everything is covered; that comes on top of the bound.
	keyFeedLook = 250 * time.Millisecond
	// keySlice is how long one call waits at another node.
	keySlice = 500 * time.Millisecond
	// keyAnswer is how long it may take beside that.
	keyAnswer = time.Second
	// keyGather is the least time between two answers of a node: what changes meanwhile comes together.
	keyGather = 2 * time.Millisecond
)

func newKeyFeed(n *Node) *keyFeed {
	f := &keyFeed{n: n}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

func (f *keyFeed) close() {
	f.cancel()
	f.running.Wait()
}

// FollowKeys tells a listener which keys change from now on, until stop is called, which waits until nothing is told any more. While
// there is no listener the feed costs nothing. Once the first claims have come, Lost is called for what was before.
func (n *Node) FollowKeys(l KeyListener) (stop func()) { return n.keys.follow(l) }

func (f *keyFeed) follow(l KeyListener) (stop func()) {
	ctx, cancel := context.WithCancel(f.ctx)
	var loops sync.WaitGroup
	now := f.n.cfg.Clock.Mono()
	run := &keyRun{n: f.n, ctx: ctx, l: l, begin: loops.Go, loops: map[string]struct{}{}, next: uint64(now), lostAt: now, cover: coverage{}}
	loops.Go(run.watch)
	f.running.Go(loops.Wait)
	return func() {
		cancel()
		loops.Wait()
	}
}

// watch keeps a loop for each node, and sees that everything is covered.
func (r *keyRun) watch() {
	for {
		r.members()
		if r.overdue() {
			r.l.Lost()
		}
		if !clock.Pause(r.ctx, keyFeedLook) {
			return
		}
	}
}

// members begins a loop for each node of the cluster that has none.
func (r *keyRun) members() {
	all := append(r.n.Others(), r.n.identity.Node())
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, node := range all {
		if _, known := r.loops[node]; !known {
			r.loops[node] = struct{}{}
			r.begin(func() { r.hear(node) })
		}
	}
}

// overdue tells whether Lost is to be called because a part of the space was not covered for the bound.
func (r *keyRun) overdue() bool {
	now := r.n.cfg.Clock.Mono()
	r.mu.Lock()
	defer r.mu.Unlock()
	if now-r.lostAt < keyFeedBound || r.cover.whole(now-keyFeedBound) {
		return false
	}
	r.lostAt = now
	return true
}

// lose calls Lost.
func (r *keyRun) lose() {
	r.mu.Lock()
	r.lostAt = r.n.cfg.Clock.Mono()
	r.mu.Unlock()
	r.l.Lost()
}

// wanted tells whether the loop for a node is to go on; when not, it is forgotten.
func (r *keyRun) wanted(node string) bool {
	if r.member(node) {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.loops, node)
	return false
}

func (r *keyRun) member(node string) bool {
	return r.ctx.Err() == nil && (node == r.n.identity.Node() || slices.Contains(r.n.Others(), node))
}

// hear keeps a session at a node until it has left the cluster.
func (r *keyRun) hear(node string) {
	for pause := router.BackoffMin; r.wanted(node); pause = min(2*pause, time.Second) {
		if r.session(node) {
			pause = router.BackoffMin
		}
		if !clock.Pause(r.ctx, pause) {
			return
		}
	}
}

// session tells what changes at a node until it does not answer. False: it never has. What was noted in a session that is lost may
// never be told.
func (r *keyRun) session(node string) (begun bool) {
	r.mu.Lock()
	r.next++
	number := r.next
	r.mu.Unlock()
	for r.member(node) && r.hearOnce(node, number, !begun) == nil {
		begun = true
		if !clock.Pause(r.ctx, keyGather) {
			break
		}
	}
	r.mu.Lock()
	r.cover.drop(node)
	r.mu.Unlock()
	if begun && r.ctx.Err() == nil {
		r.lose()
	}
	return begun
}

// hearOnce asks a node once.
func (r *keyRun) hearOnce(node string, number uint64, first bool) error {
	b := appendText(nil, r.n.identity.Node())
	b = append(binary.AppendUvarint(b, number), flag(first))
	b = binary.AppendUvarint(b, uint64(r.n.cfg.Clock.Mono()))
	b = binary.AppendUvarint(b, uint64(keySlice.Milliseconds()))
	ctx, cancel := context.WithTimeout(r.ctx, keySlice+keyAnswer)
	defer cancel()
	ask := r.n.hearers.handleKeys
	if node != r.n.identity.Node() {
		ask = func(ctx context.Context, b []byte) ([]byte, error) {
			return r.n.hub.Call(ctx, node, rpc.InvalidationPoll, b)
		}
	}
	answer, err := ask(ctx, b)
	if err != nil {
		return err
	}
	told, err := readKeys(answer)
	if err != nil {
		return err
	}
	r.tell(node, number, told)
	return nil
}

// tell tells the listener what an answer says. The keys come before the claims count, for those say that the keys are all.
func (r *keyRun) tell(node string, session uint64, told *keysTold) {
	if len(told.keys) > 0 {
		r.l.Changed(told.keys)
	}
	lost := told.dropped
	if told.claimed {
		r.mu.Lock()
		lost = r.cover.take(node, session, time.Duration(told.asked), told.claims) || lost
		r.mu.Unlock()
	}
	if lost {
		r.lose()
	}
}
