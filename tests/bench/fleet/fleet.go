// Package fleet simulates many instances of services that mostly wait. Each instance has its own client. It reads its
// settings, registers on a session, follows three prefixes, and campaigns in the election of its service.
package fleet

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"kahuna/internal/base/clock"
)

// TTL is the time to live of sessions and leaderships.
const TTL = 15 * time.Second

const (
	serviceSize = 20 // instances in one election
	settings    = 8
	address     = "instance.example:443" // the value of a registration and of a leadership
	// timeout bounds the wait for all instances to start, or to receive a change.
	timeout = time.Minute
)

// Client is the client of one process, which each system implements in its own idiom. It is safe for concurrent use.
type Client interface {
	// Get reads a key that exists.
	Get(ctx context.Context, key string) error
	// Put writes a key, which may exist.
	Put(ctx context.Context, key, value string) error
	// Register creates a key on the client's session. The channel is closed when the client reports the session's end.
	Register(ctx context.Context, key string) (ended <-chan struct{}, err error)
	// Follow lists a prefix that ends in a slash, and returns a watch of all later changes.
	Follow(ctx context.Context, prefix string) (Watch, error)
	// Campaign waits until the client leads. The channel is closed when it no longer does. The client must have registered.
	Campaign(ctx context.Context, election string) (ended <-chan struct{}, err error)
	// Close makes all waiting calls return. It may be called again.
	Close()
}

// Watch calls seen with each new value until it fails.
type Watch func(seen func(value string)) error

// Connect returns a new client that knows all nodes.
type Connect func() (Client, error)

// Losses counts what the clients have reported. An instance does not replace what it has lost.
type Losses struct {
	Sessions, Leaderships int
	// Errors counts the starts, watches and campaigns that failed.
	Errors     int
	FirstError error
}

// Err returns an error unless nothing was lost.
func (l Losses) Err() error {
	switch {
	case l.Errors > 0:
		return fmt.Errorf("%d calls of instances failed, the first: %w", l.Errors, l.FirstError)
	case l.Sessions+l.Leaderships > 0:
		return fmt.Errorf("%d sessions and %d leaderships were lost", l.Sessions, l.Leaderships)
	}
	return nil
}

// Fleet is a set of running instances.
type Fleet struct {
	connect        Connect
	size, services int
	cancel         context.CancelFunc
	running        sync.WaitGroup

	mu               sync.Mutex
	started, elected int
	losses           Losses
	change           change
}

// Start starts each instance at a random time within window. It returns when all run and every service has a leader.
// The caller must stop the fleet.
func Start(ctx context.Context, connect Connect, size int, window time.Duration) (*Fleet, error) {
	ctx, cancel := context.WithCancel(ctx)
	f := &Fleet{connect: connect, size: size, services: max(1, size/serviceSize), cancel: cancel}
	if err := f.start(ctx, window); err != nil {
		f.Stop()
		return nil, fmt.Errorf("start the fleet: %w", err)
	}
	return f, nil
}

func (f *Fleet) start(ctx context.Context, window time.Duration) error {
	if err := f.withClient(ctx, writeSettings); err != nil {
		return err
	}
	for n := range f.size {
		f.spawn(ctx, func() error {
			if !clock.Pause(ctx, rand.N(window)) {
				return nil
			}
			return f.runInstance(ctx, n)
		})
	}
	err := f.await(ctx, window+timeout, func() error {
		pending := f.started < f.size || f.elected < f.services
		if pending && f.losses.Err() == nil {
			return fmt.Errorf("%d of %d instances run, and %d of %d services have a leader", f.started, f.size, f.elected, f.services)
		}
		return nil
	})
	return errors.Join(err, f.Losses().Err())
}

// Stop closes all clients.
func (f *Fleet) Stop() {
	f.cancel()
	f.running.Wait()
}

// Losses returns the losses since the start.
func (f *Fleet) Losses() Losses {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.losses
}

// runInstance runs instance n until ctx ends.
func (f *Fleet) runInstance(ctx context.Context, n int) error {
	c, err := f.connect()
	if err != nil {
		return err
	}
	f.running.Go(func() {
		<-ctx.Done()
		c.Close()
	})
	for i := range settings {
		if err := c.Get(ctx, settingKey(i)); err != nil {
			return err
		}
	}
	session, err := c.Register(ctx, fmt.Sprint(f.servicePrefix(n), n))
	if err != nil {
		return err
	}
	f.running.Go(func() { f.countEnd(ctx, session, &f.losses.Sessions) })
	for _, prefix := range []string{configPrefix, f.servicePrefix(n + 1), fmt.Sprintf("tasks/%d/", n)} {
		watch, err := c.Follow(ctx, prefix)
		if err != nil {
			return err
		}
		f.spawn(ctx, func() error { return watch(func(value string) { f.receive(n, value) }) })
	}
	f.increment(&f.started)
	leadership, err := c.Campaign(ctx, fmt.Sprint("elections/", n%f.services))
	if err != nil {
		return err
	}
	f.increment(&f.elected)
	f.countEnd(ctx, leadership, &f.losses.Leaderships)
	return nil
}

// servicePrefix returns the prefix under which instance n and the others of its service register.
func (f *Fleet) servicePrefix(n int) string { return fmt.Sprintf("services/%d/", n%f.services) }

// spawn runs work in the background, and counts its error unless the fleet is stopping.
func (f *Fleet) spawn(ctx context.Context, work func() error) {
	f.running.Go(func() {
		err := work()
		if err == nil || ctx.Err() != nil {
			return
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		f.losses.Errors++
		if f.losses.FirstError == nil {
			f.losses.FirstError = err
		}
	})
}

// countEnd increments counter when ended is closed, unless the fleet is stopping.
func (f *Fleet) countEnd(ctx context.Context, ended <-chan struct{}, counter *int) {
	select {
	case <-ended:
	case <-ctx.Done():
	}
	if ctx.Err() == nil {
		f.increment(counter)
	}
}

func (f *Fleet) increment(counter *int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*counter++
}

// await calls check with f.mu held until it returns nil, or limit has passed.
func (f *Fleet) await(ctx context.Context, limit time.Duration, check func() error) error {
	const poll = 50 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		f.mu.Lock()
		err := check()
		f.mu.Unlock()
		if err == nil {
			return nil
		}
		if !clock.Pause(ctx, poll) {
			return fmt.Errorf("after %v, %w", limit, err)
		}
	}
}
