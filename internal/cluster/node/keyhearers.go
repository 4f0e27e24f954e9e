package node

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/internal/base/codec"
	"kahuna/internal/cluster/partition"
	"kahuna/internal/net/rpc"
	"kahuna/internal/op"
	"kahuna/internal/state/fsm"
	"kahuna/mvcc"
)

// keyHearers are the nodes that want to hear which keys change in partitions that this node leads, itself among them: the other ends of
// their key feeds (keyfeed.go).
//
// What holds: from the moment a session has begun on, every key that changes in a partition that is led here is noted in it, before the
// change is acknowledged, and is in exactly one answer. When notes had to be dropped, an answer says so.
type keyHearers struct {
	n      *Node
	some   atomic.Bool // there are any; noting costs nothing else
	mu     sync.Mutex  // guards what follows; never held across a wait
	closed bool
	byNode map[string]*keyHearer

	proving sync.WaitGroup // added to under mu
}

// keyHearer is a node's session.
type keyHearer struct {
	number uint64
	expiry *time.Timer
	signal chan struct{}

	mu       sync.Mutex // guards what follows
	names    map[string]struct{}
	bytes    int
	dropped  bool          // notes were
	begun    time.Duration // when claims were last begun, on the monotonic clock
	claiming bool
	served   bool // this node has begun to lead something since claims were last begun
	claims   []partition.Claim
	claimed  bool   // claims are to go into the next answer
	asked    uint64 // when, by the clock of the node that asked for them
}

const (
	// keyNotesMax bounds the notes of a session, in bytes of names.
	keyNotesMax = 1 << 20
	// claimInterval is how often leaderships are proven to who asks all the time.
	claimInterval = 400 * time.Millisecond
	// claimTimeout is for those that can't be.
	claimTimeout = 400 * time.Millisecond
	// undecidedMax is how many keys with intents are told of a partition.
	undecidedMax = 1000
)

func newKeyHearers(n *Node) *keyHearers {
	return &keyHearers{n: n, byNode: map[string]*keyHearer{}}
}

func (s *keyHearers) close() {
	s.mu.Lock()
	s.closed = true
	for node, h := range s.byNode {
		h.expiry.Stop()
		delete(s.byNode, node)
	}
	s.some.Store(false)
	s.mu.Unlock()
	s.proving.Wait()
}

// all are the sessions that there are.
func (s *keyHearers) all() []*keyHearer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.byNode))
}

// observe notes what has changed in a partition that this node leads. It runs on the goroutine that applies.
func (s *keyHearers) observe(changes []mvcc.Change) {
	if !s.some.Load() {
		return
	}
	for _, h := range s.all() {
		h.note(changes)
	}
}

// serves is told that this node has begun to lead a partition: who hears of keys is to know soon.
func (s *keyHearers) serves() {
	if !s.some.Load() {
		return
	}
	for _, h := range s.all() {
		h.mu.Lock()
		h.served = true
		h.mu.Unlock()
		wake(h.signal)
	}
}

func (h *keyHearer) note(changes []mvcc.Change) {
	h.mu.Lock()
	for i := range changes {
		if n := &changes[i].Name; n.Space == op.SpaceKey {
			h.add(string(n.Key))
		}
	}
	some := h.dropped || len(h.names) > 0
	h.mu.Unlock()
	if some {
		wake(h.signal)
	}
}

// add notes a change of a key; h.mu is held.
func (h *keyHearer) add(key string) {
	if _, known := h.names[key]; known || h.dropped {
		return
	}
	if h.bytes += len(key) + 32; h.bytes > keyNotesMax {
		h.drop()
		return
	}
	h.names[key] = struct{}{}
}

// drop gives up the notes: the next answer says so. h.mu is held.
func (h *keyHearer) drop() {
	clear(h.names)
	h.bytes, h.dropped = 0, true
}

// hearer gives a node's session, which is kept for a while from now on; nil: there is no such one.
func (s *keyHearers) hearer(node string, number uint64, first bool) *keyHearer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if first && !s.closed {
		s.begin(node, number)
	}
	h := s.byNode[node]
	if h == nil || h.number != number {
		return nil
	}
	h.expiry.Reset(sessionKept)
	return h
}

// begin makes a node's session in place of one it had. s.mu is held.
func (s *keyHearers) begin(node string, number uint64) {
	if old := s.byNode[node]; old != nil {
		old.expiry.Stop()
	}
	h := &keyHearer{number: number, signal: make(chan struct{}, 1), names: map[string]struct{}{}, served: true}
	h.expiry = time.AfterFunc(sessionKept, func() { s.expire(node, h) })
	s.byNode[node] = h
	s.some.Store(true)
}

func (s *keyHearers) expire(node string, h *keyHearer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode[node] == h {
		delete(s.byNode, node)
		s.some.Store(len(s.byNode) > 0)
	}
}

// handleKeys waits for a time until there is anything to tell, and tells it.
func (s *keyHearers) handleKeys(ctx context.Context, body []byte) ([]byte, error) {
	r := codec.NewDecoder(body)
	node, number, first, asked, slice := r.Text(), r.Uint(), r.Uint() == 1, r.Uint(), r.Uint()
	if r.End() != nil || slice > uint64(time.Minute.Milliseconds()) {
		return nil, rpc.Refuse(rpc.ErrBadRequest)
	}
	h := s.hearer(node, number, first)
	if h == nil {
		return []byte{sessionUnknown}, nil
	}
	timer := time.NewTimer(time.Duration(slice) * time.Millisecond)
	defer timer.Stop()
	for {
		s.claim(h, asked)
		select {
		case <-h.signal:
			if told := h.take(); told != nil {
				return told, nil
			}
		case <-timer.C:
			return h.told(), nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// claim begins to prove what this node leads, if it is time to. Those that ask wait for changes meanwhile.
func (s *keyHearers) claim(h *keyHearer, asked uint64) {
	now := s.n.cfg.Clock.Mono()
	h.mu.Lock()
	due := !h.claiming && (h.served || now-h.begun >= claimInterval)
	if due {
		h.claiming, h.served, h.begun = true, false, now
	}
	h.mu.Unlock()
	if due {
		s.mu.Lock()
		defer s.mu.Unlock()
		if !s.closed {
			s.proving.Go(func() { s.prove(h, asked) })
		}
	}
}

// prove finds out which partitions this node leads. A leadership that began while it was at it is for the next time.
func (s *keyHearers) prove(h *keyHearer, asked uint64) {
	ctx, cancel := context.WithTimeout(s.n.ctx, claimTimeout)
	defer cancel()
	var mu sync.Mutex
	var claims []partition.Claim
	var proving sync.WaitGroup
	for _, r := range s.n.Replicas() {
		if r.ID() == fsm.Meta || !r.Leads() {
			continue
		}
		proving.Go(func() {
			if c, err := r.Claim(ctx, undecidedMax); err == nil {
				mu.Lock()
				defer mu.Unlock()
				claims = append(claims, c)
			}
		})
	}
	proving.Wait()
	h.proven(claims, asked)
}

// proven has claims told with the next answer, and with them everything that was noted before.
func (h *keyHearer) proven(claims []partition.Claim, asked uint64) {
	h.mu.Lock()
	for i := range claims {
		for _, key := range claims[i].Undecided {
			h.add(key)
		}
		if claims[i].Many {
			h.drop()
		}
	}
	h.claiming, h.claimed, h.claims, h.asked = false, true, claims, asked
	h.mu.Unlock()
	wake(h.signal)
}

// take is told if there is anything to tell.
func (h *keyHearer) take() []byte {
	h.mu.Lock()
	some := h.dropped || h.claimed || len(h.names) > 0
	h.mu.Unlock()
	if !some {
		return nil
	}
	return h.told()
}

// told takes what there is to tell: whether notes were dropped, the keys, and, if there are new ones, the claims, for whoever asked at the
// time that the other node gave with the request which began them.
func (h *keyHearer) told() []byte {
	h.mu.Lock()
	defer h.mu.Unlock()
	b := append([]byte{sessionKnown}, flag(h.dropped))
	b = binary.AppendUvarint(b, uint64(len(h.names)))
	for key := range h.names {
		b = append(appendText(b, key), 0) // where nodes of before told the version's timestamp
	}
	b = append(b, flag(h.claimed))
	if h.claimed {
		b = binary.AppendUvarint(b, h.asked)
		b = binary.AppendUvarint(b, uint64(len(h.claims)))
		for i := range h.claims {
			b = appendClaim(b, &h.claims[i])
		}
	}
	clear(h.names)
	h.bytes, h.dropped, h.claimed, h.claims = 0, false, false, nil
	return b
}

func flag(set bool) byte {
	if set {
		return 1
	}
	return 0
}

func appendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

func appendClaim(b []byte, c *partition.Claim) []byte {
	b = binary.AppendUvarint(b, uint64(c.Partition))
	b = binary.AppendUvarint(b, c.Term)
	return op.AppendPosition(op.AppendPosition(b, c.From), c.To)
}
