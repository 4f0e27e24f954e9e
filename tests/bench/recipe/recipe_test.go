package recipe

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/tests/bench/load"
)

// memory is a system for one client at a time, and all of its sessions.
type memory struct {
	mu      sync.Mutex
	values  map[string]string
	watches map[string][]chan string
	// written returns the value that a write stores and delivers.
	written func(value string) string
}

type memorySession struct {
	*memory
	closed chan struct{}
}

func connectMemory(written func(string) string) Connect {
	m := &memory{values: map[string]string{}, watches: map[string][]chan string{}, written: written}
	return func(int, bool) (Session, error) { return memorySession{m, make(chan struct{})}, nil }
}

func (s memorySession) Lock(string, bool) (Hold, error)            { return s, nil }
func (s memorySession) Unlock() error                              { return nil }
func (s memorySession) Create(key, value string) error             { return s.Put(key, value) }
func (s memorySession) PutEphemeral(key, value string) error       { return s.Put(key, value) }
func (s memorySession) CompareAndSet(key, v string, _ int64) error { return s.Put(key, v) }
func (s memorySession) Delete(string) error                        { return nil }
func (s memorySession) Close() error                               { close(s.closed); return nil }

func (s memorySession) Get(key string) (string, int64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[key], 0, nil
}

func (s memorySession) Put(key, value string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.values[key] = s.written(value)
	for _, watch := range s.watches[key] {
		watch <- s.values[key]
	}
	return nil
}

func (s memorySession) Campaign(string, string) (func() error, error) { return s.Unlock, nil }

func (s memorySession) Transact(key string, _ Hold, update func(string) (string, error)) error {
	value, _, _ := s.Get(key)
	value, err := update(value)
	return errors.Join(err, s.Put(key, value))
}

const deliveryTime = 3 * time.Millisecond

func (s memorySession) Watch(key string) (func() (string, error), error) {
	watch := make(chan string, 1)
	s.watches[key] = append(s.watches[key], watch)
	return func() (string, error) {
		select {
		case value := <-watch:
			time.Sleep(deliveryTime)
			return value, nil
		case <-s.closed:
			return "", errors.New("closed")
		}
	}, nil
}

func runOnMemory(t *testing.T, r Recipe, written func(string) string) (result load.Result) {
	synctest.Test(t, func(t *testing.T) {
		w, err := r.Worker(connectMemory(written), 0)
		if err != nil {
			t.Fatal(err)
		}
		plan := load.Plan{Measure: time.Second, Grace: time.Second, Rate: 1000}
		result = load.Run(t.Context(), plan, []load.Worker{w}, load.Window{Begin: func() {}, End: func() {}})
	})
	return result
}

func TestRecipesOnACorrectSystem(t *testing.T) {
	for _, r := range slices.Concat(All, Calls) {
		got := runOnMemory(t, r, func(value string) string { return value })
		if got.Right == 0 || got.Broken != nil {
			t.Errorf("%s: %d operations, error %v", r.ID, got.Right, got.Broken)
		}
		if r.Watch && got.Latency.Max() != deliveryTime {
			t.Errorf("%s: the longest delay is %v, want %v", r.ID, got.Latency.Max(), deliveryTime)
		}
	}
}

func TestRecipesThatReadNoticeLostWrites(t *testing.T) {
	for _, r := range slices.Concat(All, Calls) {
		if r.Watch || strings.HasSuffix(r.ID, "txn") || strings.Contains(strings.ToLower(r.Title), "a read") {
			if got := runOnMemory(t, r, func(string) string { return "0" }); got.Broken == nil {
				t.Errorf("%s accepts a system that loses all writes", r.ID)
			}
		}
	}
}
