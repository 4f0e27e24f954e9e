package recipe

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"kahuna/tests/bench/load"
)

// watching returns a recipe in which one writer changes keys in turn, at most rate times a second. It
// begins a write only when all watchers have the previous one.
func watching(id, title string, keys, watchersPerKey, rate int) Recipe {
	return Recipe{ID: id, Title: title, Watch: true, Worker: func(connect Connect, _ int) (load.Worker, error) {
		w := &watchers{perKey: watchersPerKey, interval: time.Second / time.Duration(rate),
			deliveries: make(chan delivery, keys*watchersPerKey), closed: make(chan struct{})}
		for k := range keys {
			w.keys = append(w.keys, fmt.Sprint(id, ".", k))
		}
		if err := w.start(connect); err != nil {
			return nil, errors.Join(err, w.Close())
		}
		return w, nil
	}}
}

// watchers is a worker that consists of a writer and the watchers of its keys.
type watchers struct {
	keys       []string
	perKey     int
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
	key, value string
	at         time.Time
	err        error
}

func (w *watchers) start(connect Connect) error {
	for n := range 1 + len(w.keys)*w.perKey {
		s, err := connect(n, "")
		if err != nil {
			return err
		}
		w.sessions = append(w.sessions, s)
	}
	for _, key := range w.keys {
		if err := w.sessions[0].Create(key, "0"); err != nil {
			return err
		}
	}
	for n, s := range w.sessions[1:] {
		key := w.keys[n%len(w.keys)]
		if _, _, err := s.Get(key); err != nil { // The watcher's node then has the key.
			return err
		}
		next, err := s.Watch(key)
		if err != nil {
			return err
		}
		w.running.Go(func() { w.follow(key, next) })
	}
	return nil
}

func (w *watchers) follow(key string, next func() (string, error)) {
	for {
		value, err := next()
		select {
		case w.deliveries <- delivery{key, value, time.Now(), err}:
		case <-w.closed:
			return
		}
	}
}

// Do counts each delivery as an operation, with the time from the start of the write as its latency.
func (w *watchers) Do(t *load.Tally) error {
	time.Sleep(time.Until(w.due))
	w.writes++
	key, value := w.keys[w.writes%len(w.keys)], strconv.Itoa(w.writes)
	began := time.Now()
	w.due = began.Add(w.interval)
	if err := w.sessions[0].Put(key, value); err != nil {
		return err
	}
	for range w.perKey {
		select {
		case d := <-w.deliveries:
			if d.err != nil {
				return d.err
			}
			if d.key != key || d.value != value {
				return fmt.Errorf("the watcher of %s received %q after %s was set to %q", d.key, d.value, key, value)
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
