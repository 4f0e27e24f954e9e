package lockrun

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"kahuna/client"
)

const (
	// failuresMax is the number of consecutive failures of the check that removes the keys.
	failuresMax = 3
	// withdrawTimeout is how long a terminating signal waits for the removal of the keys.
	withdrawTimeout = 2 * time.Second
	// updatePause is the time between a failed update of the keys and the next attempt.
	updatePause = time.Second
)

// registration keeps the keys of a lease while a check succeeds. One goroutine runs the checks and another updates the
// keys, so that neither delays the other or a renewal.
type registration struct {
	check Check
	// run and update are Check.run and leasedKeys.update.
	run    func(ctx context.Context, environ []string) error
	update func(ctx context.Context, present func() bool) error

	log *messageLog
	// wanted is set while the keys should exist. Only monitor writes it.
	wanted atomic.Bool
	// running has an element while a process of a check exists.
	running chan struct{}
	// endChecks makes monitor return, after which the keys are removed permanently.
	endChecks context.CancelFunc
	// done is closed when both goroutines have returned.
	done chan struct{}
	// withdrawn is set by the first call of withdraw.
	withdrawn bool
}

// start starts the checks. stop ends them and leaves the keys to the revocation of the lease.
func (r *registration) start(environ []string, log *messageLog) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	checking, endChecks := context.WithCancel(ctx)
	r.log, r.endChecks = log, endChecks
	r.running, r.done = make(chan struct{}, 1), make(chan struct{})
	changed := make(chan struct{}, 1)
	go r.monitor(checking, environ, changed)
	go func() {
		defer close(r.done)
		for range changed {
			r.settle(ctx)
		}
		r.settle(ctx)
	}()
	return func() {
		cancel()
		<-r.done
	}
}

// withdraw ends the checks and starts the removal of the keys. If wait is set, it waits for the removal, for at most
// withdrawTimeout. Later calls do nothing.
func (r *registration) withdraw(wait bool) {
	if r.withdrawn {
		return
	}
	r.withdrawn = true
	r.log.print("the command is being stopped; removing the keys")
	r.endChecks()
	if !wait {
		return
	}
	select {
	case <-r.done:
	case <-time.After(withdrawTimeout):
		r.log.print(fmt.Sprintf("the keys were not removed within %v; passing the signal on", withdrawTimeout))
	}
}

// monitor runs the checks until ctx ends, and sends each change of state to changed. It then clears wanted and closes changed.
func (r *registration) monitor(ctx context.Context, environ []string, changed chan<- struct{}) {
	defer close(changed)
	defer r.wanted.Store(false)
	change := func(wanted bool, message string) {
		r.log.print(message)
		r.wanted.Store(wanted)
		select {
		case changed <- struct{}{}:
		default:
		}
	}
	failures := 0
	for tick := time.Tick(r.check.Interval); ; {
		err := r.runOnce(ctx, environ)
		switch {
		case ctx.Err() != nil:
			return
		case err == nil:
			failures = 0
			if !r.wanted.Load() {
				change(true, "the check succeeded; writing the keys")
			}
		default:
			failures++
			if failures == failuresMax {
				change(false, fmt.Sprintf("the check failed %d times in a row, so the keys are absent until it succeeds: %v", failures, err))
			}
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// runOnce returns the result of a check within its time limit. A check that cannot be killed, such as a read of a hung
// file system, makes the next ones fail without starting.
func (r *registration) runOnce(ctx context.Context, environ []string) error {
	ctx, cancel := context.WithTimeout(ctx, r.check.Timeout)
	defer cancel()
	select {
	case r.running <- struct{}{}:
	case <-ctx.Done():
		return errors.New("an earlier run exceeded --check-timeout and cannot be killed")
	}
	result := make(chan error, 1)
	go func() {
		result <- r.run(ctx, environ)
		<-r.running
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("it exceeded --check-timeout of %v", r.check.Timeout)
	}
}

// settle repeats an update until it succeeds, the lease is lost or ctx ends.
//
// An update has no timeout, so the client normally learns its outcome before the next one begins. Otherwise the write may
// still commit. A removal that finds no keys would not prevent that, so the write is first repeated until it succeeds.
func (r *registration) settle(ctx context.Context) {
	inDoubt, reported := false, false
	for ctx.Err() == nil {
		present := false
		err := r.update(ctx, func() bool {
			present = inDoubt || r.wanted.Load()
			return present
		})
		switch {
		case errors.Is(err, client.ErrLost):
			r.endChecks()
			return
		case err == nil || ctx.Err() != nil:
			return
		case !reported:
			reported = true
			r.log.print(fmt.Sprintf("cannot update the keys; retrying: %v", err))
		}
		inDoubt = inDoubt || present && client.Uncertain(err)
		select {
		case <-time.After(updatePause):
		case <-ctx.Done():
		}
	}
}
