package cpugate

import (
	"container/heap"
	"time"
)

// rank is the position of an entry in a queue.
type rank struct {
	used    time.Duration // the entry's time at the gate, on the queue's clock
	arrival uint64        // orders entries with the same time
	index   int
	queued  bool
}

func (r *rank) position() *rank { return r }

// queue orders entries by the time that they have had at the gate, as in start-time fair queueing.
type queue[T interface{ position() *rank }] struct {
	entries  []T
	arrivals uint64
	// now is the queue's clock: the time that an entry would have had if it had always wanted a turn.
	now time.Duration
}

func (q *queue[T]) first() T    { return q.entries[0] }
func (q *queue[T]) remove(e T)  { heap.Remove(q, e.position().index) }
func (q *queue[T]) reorder(e T) { heap.Fix(q, e.position().index) }

func (q *queue[T]) add(e T) {
	q.arrivals++
	e.position().arrival = q.arrivals
	heap.Push(q, e)
}

// serve moves the clock to the time of an entry whose turn begins.
func (q *queue[T]) serve(used time.Duration) { q.now = max(q.now, used) }

// advance moves the clock by each entry's share of a turn that has ended. Without it, a stream of
// newcomers would stop the clock and starve the others. running is the number of entries that hold a place.
func (q *queue[T]) advance(charge time.Duration, running int) {
	q.now += charge / time.Duration(len(q.entries)+running)
}

// The remaining methods implement heap.Interface.

func (q *queue[T]) Len() int { return len(q.entries) }

func (q *queue[T]) Less(i, j int) bool {
	a, b := q.entries[i].position(), q.entries[j].position()
	return a.used < b.used || a.used == b.used && a.arrival < b.arrival
}

func (q *queue[T]) Swap(i, j int) {
	q.entries[i], q.entries[j] = q.entries[j], q.entries[i]
	q.entries[i].position().index = i
	q.entries[j].position().index = j
}

func (q *queue[T]) Push(x any) {
	e := x.(T)
	r := e.position()
	r.index, r.queued = len(q.entries), true
	q.entries = append(q.entries, e)
}

func (q *queue[T]) Pop() any {
	last := len(q.entries) - 1
	e := q.entries[last]
	e.position().queued = false
	clear(q.entries[last:])
	q.entries = q.entries[:last]
	return e
}
