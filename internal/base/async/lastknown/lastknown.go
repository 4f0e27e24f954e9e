// Package lastknown bounds the wait for a value that comes from outside the cluster, such as the content
// of a file or the answer of a name server. If the source hangs, callers continue with its previous value.
package lastknown

import (
	"context"
	"sync"
	"time"
)

// Patience is how long callers wait for a load if there is a previous value.
const Patience = 500 * time.Millisecond

// Value holds the result of the last load that has finished. The zero Value is ready for use. It is safe
// for concurrent use.
type Value[T any] struct {
	mu    sync.Mutex
	last  T
	known bool
	// loaded is closed when the running load has finished. It is nil if none is running.
	loaded chan struct{}
	began  time.Time // of the running load
}

// Get starts load in a goroutine, unless an earlier load is still running, and returns the result. load
// gets the previous value, or the zero value. Once the load has run for Patience, Get returns the previous
// value instead, so a source that hangs delays only the first callers. Without a previous value, Get waits
// until ctx ends. It fails only with the error of ctx.
func (v *Value[T]) Get(ctx context.Context, load func(previous T) T) (T, error) {
	v.mu.Lock()
	if v.loaded == nil {
		v.loaded = make(chan struct{})
		v.began = time.Now()
		go v.run(load, v.last)
	}
	loaded := v.loaded
	var impatient <-chan time.Time
	if v.known {
		impatient = time.After(Patience - time.Since(v.began))
	}
	v.mu.Unlock()

	select {
	case <-loaded:
	case <-impatient:
	case <-ctx.Done():
		var none T
		return none, ctx.Err()
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.last, nil
}

func (v *Value[T]) run(load func(previous T) T, previous T) {
	next := load(previous)
	v.mu.Lock()
	defer v.mu.Unlock()
	v.last = next
	v.known = true
	close(v.loaded)
	v.loaded = nil
}

// Running returns for how long the current load has been running, or 0 if none is.
func (v *Value[T]) Running() time.Duration {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.loaded == nil {
		return 0
	}
	return time.Since(v.began)
}
