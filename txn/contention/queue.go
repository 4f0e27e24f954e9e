package contention

import (
	"context"
	"errors"
	"slices"
	"sync"
)

// ErrNotRun is returned by Queue.Do for an item that has left the queue before a batch took it.
var ErrNotRun = errors.New("contention: the item has left the queue without running")

// Queue runs items in batches, such that no key is in two running batches.
//
// An item whose keys are free starts a batch at once. Any other waits. When a batch ends, the items that it
// has held up form the next ones, in their order of arrival: one batch for each set that is connected by keys. So
// items wait only for others that are connected to them, and a later item never passes an earlier one on a common key.
//
// The exported fields must be set before the first call. A Queue is safe for concurrent use.
type Queue[T any] struct {
	// Run runs a batch. The items that it has not finished when it returns go back to the front of the queue.
	// It must finish at least one, or make progress with one.
	Run func(batch []*Item[T])
	// Go runs a function in the background, and reports whether it did.
	Go func(f func()) bool
	// WeightMax limits the total weight of a batch of several items.
	WeightMax int

	mu      sync.Mutex
	waiting []*Item[T] // in the order of arrival
	keys    map[string]*keyState
	scans   uint64 // counts the passes over waiting
}

// keyState exists while a key has an item that waits or is in a running batch.
type keyState struct {
	key        string
	items      int    // that wait or are in a running batch
	unfinished int    // those of them whose callers still wait
	running    bool   // a running batch has the key
	heldIn     uint64 // the last pass in which an item with this key had to stay
	// link leads to the key that stands for all that are connected to this one. Only dispatch uses it.
	link *keyState
}

// Item is a request in a Queue.
type Item[T any] struct {
	Value  T
	Keys   [][]byte // distinct; an item without keys runs at once, and its batch must finish it
	Weight int
	// Met is set by Do to the keys that an unfinished item had when this one arrived.
	Met [][]byte

	states   []*keyState
	taken    bool // dispatch has put it into a running batch
	finished bool // only the goroutine of the item's batch uses it
	err      error
	done     chan struct{}
}

// Finish makes Do return err. Only Queue.Run may call it. The item's keys stay in use until the batch ends.
func (it *Item[T]) Finish(err error) {
	it.finished, it.err = true, err
	close(it.done)
}

// Do adds an item and waits until a batch has finished it. If ctx ends while the item waits for a batch, it
// returns ErrNotRun.
func (q *Queue[T]) Do(ctx context.Context, it *Item[T]) error {
	q.add(it)
	select {
	case <-it.done:
	case <-ctx.Done():
		q.withdraw(func(other *Item[T]) bool { return other == it })
		<-it.done
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, s := range it.states {
		s.unfinished--
	}
	return it.err
}

func (q *Queue[T]) add(it *Item[T]) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.keys == nil {
		q.keys = map[string]*keyState{}
	}
	it.done, it.states = make(chan struct{}), make([]*keyState, len(it.Keys))
	free := true
	for i, key := range it.Keys {
		s := q.keys[string(key)]
		if s == nil {
			s = &keyState{key: string(key)}
			q.keys[s.key] = s
		}
		if s.unfinished > 0 {
			it.Met = append(it.Met, key)
		}
		free = free && s.items == 0
		s.items++
		s.unfinished++
		it.states[i] = s
	}
	if free {
		q.start([]*Item[T]{it})
	} else {
		q.waiting = append(q.waiting, it)
	}
}

// Evict finishes all items that wait for a batch with ErrNotRun.
func (q *Queue[T]) Evict() { q.withdraw(func(*Item[T]) bool { return true }) }

// withdraw finishes the waiting items that match with ErrNotRun.
func (q *Queue[T]) withdraw(matches func(*Item[T]) bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range q.waiting {
		if matches(it) {
			it.Finish(ErrNotRun)
			q.remove(it)
		}
	}
	q.waiting = slices.DeleteFunc(q.waiting, matches)
	q.dispatch()
}

// start runs a batch. The caller holds q.mu.
func (q *Queue[T]) start(batch []*Item[T]) {
	for _, it := range batch {
		for _, s := range it.states {
			s.running = true
		}
	}
	started := q.Go(func() {
		q.Run(batch)
		q.mu.Lock()
		defer q.mu.Unlock()
		q.end(batch)
		q.dispatch()
	})
	if started {
		return
	}
	for _, it := range batch {
		it.Finish(ErrNotRun)
	}
	q.end(batch)
}

// end frees the keys of a batch. The caller holds q.mu.
func (q *Queue[T]) end(batch []*Item[T]) {
	var again []*Item[T]
	for _, it := range batch {
		for _, s := range it.states {
			s.running = false
		}
		if it.finished {
			q.remove(it)
		} else {
			it.taken, again = false, append(again, it)
		}
	}
	q.waiting = slices.Insert(q.waiting, 0, again...)
}

func (q *Queue[T]) remove(it *Item[T]) {
	for _, s := range it.states {
		s.items--
		if s.items == 0 {
			delete(q.keys, s.key)
		}
	}
}

// dispatch starts batches until every waiting item is held up. The caller holds q.mu.
func (q *Queue[T]) dispatch() {
	for ready := q.connectReady(); len(ready) > 0; ready = q.connectReady() {
		batches, weights := map[*keyState][]*Item[T]{}, map[*keyState]int{}
		for _, it := range ready {
			set := it.states[0].root()
			weights[set] += it.Weight
			if batches[set] == nil || weights[set] <= q.WeightMax {
				batches[set], it.taken = append(batches[set], it), true
			}
		}
		q.waiting = slices.DeleteFunc(q.waiting, func(it *Item[T]) bool { return it.taken })
		for _, batch := range batches {
			q.start(batch)
		}
	}
}

// connectReady returns the items that neither a running batch nor an earlier waiting item holds up, and links their keys.
func (q *Queue[T]) connectReady() (ready []*Item[T]) {
	q.scans++
	for _, it := range q.waiting {
		held := slices.ContainsFunc(it.states, func(s *keyState) bool { return s.running || s.heldIn == q.scans })
		for _, s := range it.states {
			s.link = nil
			if held {
				s.heldIn = q.scans
			}
		}
		if !held {
			ready = append(ready, it)
		}
	}
	for _, it := range ready {
		for _, s := range it.states {
			if from, to := s.root(), it.states[0].root(); from != to {
				from.link = to
			}
		}
	}
	return ready
}

// root follows the links of a key, and shortens them.
func (s *keyState) root() *keyState {
	if s.link == nil {
		return s
	}
	s.link = s.link.root()
	return s.link
}
