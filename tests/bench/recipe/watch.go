package recipe

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"kahuna/tests/bench/load"
)

// watching returns a recipe in which one writer changes a key, at most rate times a second. It
// begins a write only when all watchers have the previous one.
func watching(id, title string, count, rate int) Recipe {
	return Recipe{ID: id, Title: title, Watch: true, Worker: func(connect Connect, _ int) (load.Worker, error) {
		w := &watchers{key: id, count: count, interval: time.Second / time.Duration(rate),
			deliveries: make(chan delivery, count), closed: make(chan struct{})}
		if err := w.start(connect); err != nil {
			return nil, errors.Join(err, w.Close())
		}
		return w, nil
	}}
}

// watchers is a worker that consists of a writer and the watchers of its key.
type watchers struct {
	key        string
	count      int
	interval   time.Duration
	sessions   []Session // The first is the writer's.
	deliveries chan delivery
	closed     chan struct{}
	running    sync.WaitGroup

	writes int
	due    time.Time // of the next write
}

// delivery is what one watcher has received.
type delivery struct {
	value string
	at    time.Time
	err   error
}

func (w *watchers) start(connect Connect) error {
	for n := range 1 + w.count {
		s, err := connect(n, false)
		if err != nil {
			return err
		}
		w.sessions = append(w.sessions, s)
	}
	if err := w.sessions[0].Create(w.key, "0"); err != nil {
		return err
	}
	for _, s := range w.sessions[1:] {
		if _, _, err := s.Get(w.key); err != nil { // The watcher's node then has the key.
			return err
		}
		next, err := s.Watch(w.key)
		if err != nil {
			return err
		}
		w.running.Go(func() { w.follow(next) })
	}
	return nil
}

func (w *watchers) follow(next func() (string, error)) {
	for {
		value, err := next()
		select {
		case w.deliveries <- delivery{value, time.Now(), err}:
		case <-w.closed:
			return
		}
	}
}

// Do counts each delivery as an operation, with the time from the start of the write as its latency.
func (w *watchers) Do(t *load.Tally) error {
	time.Sleep(time.Until(w.due))
	w.writes++
	value := strconv.Itoa(w.writes)
	began := time.Now()
	w.due = began.Add(w.interval)
	if err := w.sessions[0].Put(w.key, value); err != nil {
		return err
	}
	for range w.count {
		select {
		case d := <-w.deliveries:
			if d.err != nil {
				return d.err
			}
			if d.value != value {
				return fmt.Errorf("a watcher of %s received %q after the key was set to %q", w.key, d.value, value)
			}
			t.Took(d.at.Sub(began))
		case <-w.closed:
			return errors.New("a watcher has not received a change")
		}
	}
	return nil
}

func (w *watchers) Close() error {
	close(w.closed)
	errs := make([]error, len(w.sessions))
	for n, s := range w.sessions {
		w.running.Go(func() { errs[n] = s.Close() })
	}
	w.running.Wait()
	return errors.Join(errs...)
}
