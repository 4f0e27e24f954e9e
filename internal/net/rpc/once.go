package rpc

import (
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"sync"
)

// A handler that refuses a request records nothing in a log. A copy of that request could run later, when
// the caller has long reported that nothing was changed, or has had the work done elsewhere. The requests
// of a Method.Once therefore carry a stamp, by which the recipient passes each to its handler at most once:
//
//   - A call has a slot to itself, and a sequence number that rises within the slot. The recipient keeps
//     the last number of each slot, and runs only a request with a higher one.
//   - That table is in memory, and has a random generation that the stamp must name. A restart or a full
//     table starts a new generation, so the recipient runs no request that it may have forgotten.
//   - A stamp of another generation gets statusStale, and the caller sends the request with the current one.
//
// The first copy of a request can still arrive after its caller has given up.

// stamp identifies one call of a Method.Once.
type stamp struct{ generation, slot, seq uint64 }

const (
	stampBytes = 24
	// stampedFlag is set in the length of a request's recipient if a stamp precedes the recipient.
	stampedFlag = 0x80
	// slotsMax limits the recipient's table, which grows with every restart of another node.
	slotsMax = 1 << 16
	// stampAttempts limits how often a call follows a change of the recipient's generation.
	stampAttempts = 3
)

var (
	errRepeated   = errors.New("the node has already received the request, or a later one that replaces it")
	errRestarting = errors.New("the node restarted several times during the call")
)

// appendStamp appends a stamp and a recipient to a request.
func appendStamp(b []byte, s stamp, node string) []byte {
	for _, field := range [...]uint64{s.generation, s.slot, s.seq} {
		b = binary.LittleEndian.AppendUint64(b, field)
	}
	b = appendRecipient(b, node)
	b[len(b)-1] |= stampedFlag
	return b
}

// isStamped reports whether a request that ends with its recipient has a stamp.
func isStamped(request []byte) bool {
	return len(request) > 0 && request[len(request)-1]&stampedFlag != 0
}

// cutStamp removes the stamp from a request without its recipient.
func cutStamp(request []byte) ([]byte, stamp) {
	from, le := len(request)-stampBytes, binary.LittleEndian
	return request[:from], stamp{le.Uint64(request[from:]), le.Uint64(request[from+8:]), le.Uint64(request[from+16:])}
}

// sendStamped stamps a request for a node, passes it to send, and returns the whole response.
func (e *Endpoint) sendStamped(node string, request []byte, send func(request []byte) ([]byte, error)) ([]byte, error) {
	generation := &e.link(node).generation
	s := e.slots.take()
	defer e.slots.release(s)
	for range stampAttempts {
		s.generation = generation.Load()
		next := request
		if s.generation == 0 { // The node would reject the request, which may be large.
			next = []byte{byte(Ping)}
		}
		response, err := send(appendStamp(next, s, node))
		if err == nil && len(response) == 9 && response[0] == statusStale {
			generation.Store(binary.LittleEndian.Uint64(response[1:]))
			continue
		}
		if err != nil && s.generation == 0 {
			return nil, Refuse(err)
		}
		return response, err
	}
	return nil, Refuse(errRestarting)
}

// slotPool holds the slots of this endpoint that no call is using, each with its last number.
type slotPool struct {
	mu   sync.Mutex
	free []stamp
}

// take returns a slot with its next number. The ID of a new slot is random, so that it needs no sender.
func (p *slotPool) take() stamp {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.free) - 1
	if last < 0 {
		return stamp{slot: rand.Uint64(), seq: 1}
	}
	s := p.free[last]
	p.free = p.free[:last]
	s.seq++
	return s
}

func (p *slotPool) release(s stamp) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.free = append(p.free, s)
}

// stampTable holds the last number that has arrived from each slot of any node.
type stampTable struct {
	mu         sync.Mutex
	generation uint64 // Never 0 once last is set.
	last       map[uint64]uint64
}

// admit records a stamp. It returns nil if the request may run, and otherwise the response.
func (t *stampTable) admit(s stamp) (response []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.last == nil || len(t.last) == slotsMax {
		t.generation, t.last = rand.Uint64()|1, map[uint64]uint64{}
	}
	switch {
	case s.generation != t.generation:
		return binary.LittleEndian.AppendUint64([]byte{statusStale}, t.generation)
	case s.seq <= t.last[s.slot]:
		return encodeResponse(nil, errRepeated)
	}
	t.last[s.slot] = s.seq
	return nil
}
