package fleet

import (
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"kahuna/tests/bench/load"
)

const (
	// configPrefix holds the settings. Every instance follows it.
	configPrefix = "config/"
	// changedKey is the setting that Change writes.
	changedKey = configPrefix + "0"
)

func settingKey(i int) string { return fmt.Sprint(configPrefix, i) }

func writeSettings(ctx context.Context, c Client) error {
	for i := range settings {
		if err := c.Put(ctx, settingKey(i), "initial"); err != nil {
			return err
		}
	}
	return nil
}

// withClient calls use with a temporary client, whose connections do not remain among those of the instances.
func (f *Fleet) withClient(ctx context.Context, use func(context.Context, Client) error) error {
	c, err := f.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return use(ctx, c)
}

// change is the progress of the latest call of Change.
type change struct {
	value   string
	reached map[int]bool // by instance; nil before the first call
	last    time.Time    // when it reached the latest instance
}

// Change changes a setting, and returns the time from the start of the write until the last instance has the value.
func (f *Fleet) Change(ctx context.Context) (time.Duration, error) {
	value := rand.Text()
	f.mu.Lock()
	f.change = change{value: value, reached: map[int]bool{}}
	f.mu.Unlock()
	var began, last time.Time
	err := f.withClient(ctx, func(ctx context.Context, c Client) error {
		// This read keeps the time to connect out of the result.
		if err := c.Get(ctx, changedKey); err != nil {
			return err
		}
		began = time.Now()
		return c.Put(ctx, changedKey, value)
	})
	if err != nil {
		return 0, fmt.Errorf("change a setting: %w", err)
	}
	err = f.await(ctx, timeout, func() error {
		if len(f.change.reached) < f.size {
			return fmt.Errorf("a change has reached %d of %d instances", len(f.change.reached), f.size)
		}
		last = f.change.last
		return nil
	})
	if err != nil {
		return 0, err
	}
	return last.Sub(began), nil
}

// receive records that a watch of instance n has delivered a value.
func (f *Fleet) receive(n int, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.change.reached != nil && value == f.change.value {
		f.change.reached[n] = true
		f.change.last = time.Now()
	}
}

// WriteBeside writes keys that no instance follows. The writes arrive at random times, so that they neither avoid nor
// follow the periodic requests of the instances.
func (f *Fleet) WriteBeside(ctx context.Context, plan load.Plan) load.Result {
	const writers = 10
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var workers []load.Worker
	for n := range writers {
		c, err := f.connect()
		if err != nil {
			return load.Result{Broken: err}
		}
		defer c.Close()
		workers = append(workers, writer{ctx, c, fmt.Sprint("other/", n)})
	}
	return load.RunPoisson(ctx, plan, workers, load.Window{Begin: func() {}, End: func() {}})
}

// writer overwrites one key, and continues after a failed write.
type writer struct {
	ctx    context.Context
	client Client
	key    string
}

func (w writer) Do(t *load.Tally) error {
	if err := w.client.Put(w.ctx, w.key, rand.Text()); err != nil {
		t.Wrong("%v", err)
	} else {
		t.Right()
	}
	return nil
}

func (w writer) Close() error {
	w.client.Close()
	return nil
}
