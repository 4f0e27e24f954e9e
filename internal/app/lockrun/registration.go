package lockrun

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"kahuna/client"
	"kahuna/internal/base/async/notify"
	"kahuna/internal/base/clock"
)

const (
	// failuresMax is the number of consecutive failures of the check that removes the keys.
	failuresMax = 3
	// withdrawTimeout is how long a terminating signal waits for the removal of the keys.
	withdrawTimeout = 2 * time.Second
	// retryPause is the time between a request that has failed in an outage and the next attempt.
	retryPause = time.Second
)

// keySet is implemented by leasedKeys.
type keySet interface {
	update(ctx context.Context, decide func() keyChange) error
	read(ctx context.Context) (missing, attached []Key, err error)
	Context() context.Context
	Revoke(context.Context) error
}

// registration keeps the keys of `kahuna lease` while its command runs and its check, if it has one, succeeds. One
// goroutine runs the checks and another maintains the keys, so that neither delays the other or a renewal.
type registration struct {
	check Check
	drain time.Duration // see Options.Drain
	// repairInterval is the time between two readings of the keys, and the longest delay before a new lease.
	repairInterval time.Duration
	// run is Check.run.
	run func(ctx context.Context, environ []string) error
	// grant returns the keys on a new lease. It is nil if the registration ends with its first lease.
	grant func(context.Context) (keySet, error)
	// keys is nil while there is no lease. From start until done is closed, only maintain uses it.
	keys keySet

	log *messageLog
	// lastProblem is the message of reportOnce that is still in force, or "".
	lastProblem string
	// wanted is set while the keys should exist. After start, only monitor writes it.
	wanted atomic.Bool
	// running has an element while a process of a check exists.
	running chan struct{}
	// endChecks makes monitor return, after which the keys are removed permanently.
	endChecks context.CancelFunc
	// done is closed when maintain has returned.
	done chan struct{}
}

// start starts the checks and the maintenance of the keys. stop ends both, and leaves the keys to the revocation of the lease.
func (r *registration) start(environ []string, log *messageLog) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	checking, endChecks := context.WithCancel(ctx)
	r.log, r.endChecks = log, endChecks
	r.running, r.done = make(chan struct{}, 1), make(chan struct{})
	r.wanted.Store(r.check.Command == "")
	changed := make(chan struct{}, 1)
	go r.monitor(checking, environ, changed)
	go func() {
		defer close(r.done)
		defer endChecks()
		r.maintain(ctx, checking, changed)
	}()
	return func() {
		cancel()
		<-r.done
	}
}

// withdraws reports whether the keys go before the command gets a terminating signal. Otherwise they last until it exits.
func (r *registration) withdraws() bool { return r.check.Command != "" || r.drain > 0 }

// withdraw ends the checks, and starts the removal of the keys. The channel gets a value when the command may get its signal.
// That is an error if the removal takes longer than withdrawTimeout. Balancers then have no change to follow, so there is no drain.
func (r *registration) withdraw() <-chan error {
	r.log.print("the command is being stopped; removing the keys")
	r.endChecks()
	drained := make(chan error, 1)
	go func() {
		select {
		case <-r.done:
			time.Sleep(r.drain)
			drained <- nil
		case <-time.After(withdrawTimeout):
			drained <- fmt.Errorf("the keys were not removed within %v; passing the signal on", withdrawTimeout)
		}
	}()
	return drained
}

// monitor runs the checks until ctx ends, and sends each change of state to changed. It then clears wanted and closes changed.
func (r *registration) monitor(ctx context.Context, environ []string, changed chan struct{}) {
	defer close(changed)
	defer r.wanted.Store(false)
	if r.check.Command == "" {
		<-ctx.Done()
		return
	}
	change := func(wanted bool, message string) {
		r.log.print(message)
		r.wanted.Store(wanted)
		notify.Send(changed)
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

// maintain keeps the keys in line with wanted. It returns when ctx ends, when the keys have been removed after the end
// of checking, or when the last lease is lost.
func (r *registration) maintain(ctx, checking context.Context, changed <-chan struct{}) {
	if r.grant == nil {
		r.follow(ctx, changed) // The holder reports a loss.
		return
	}
	for {
		isNew := r.keys == nil
		if isNew && !r.replaceLease(checking) {
			return
		}
		err := r.followLease(ctx, changed, isNew)
		if !errors.Is(err, client.ErrLost) {
			return
		}
		r.log.print(fmt.Sprintf("%v; the command keeps running, and will be registered again", err))
		// The lease is left to expire. If it has outlived an outage, its keys then stay until the next lease takes them over.
		r.keys = nil
	}
}

// replaceLease grants a new lease, or returns false at the end of ctx. It pauses for a random time, so that the
// instances of a fleet do not all return at once. It outlasts a refusal too, which an operator may correct after a restore.
func (r *registration) replaceLease(ctx context.Context) bool {
	for clock.Pause(ctx, rand.N(r.repairInterval)) {
		keys, err := r.grant(ctx)
		if err == nil {
			r.keys, r.lastProblem = keys, ""
			r.log.print("registered on a new lease")
			return true
		}
		if ctx.Err() == nil {
			r.reportOnce("cannot get a lease; retrying", err)
		}
	}
	return false
}

// followLease is follow for a lease that can be replaced, so it also ends if no renewal succeeds in time.
func (r *registration) followLease(ctx context.Context, changed <-chan struct{}, isNew bool) error {
	lease := r.keys.Context()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(lease, func() { cancel(context.Cause(lease)) })()
	if isNew {
		select {
		case <-changed: // The update below covers it.
		default:
		}
		if err := r.settle(ctx, writeKeys); err != nil {
			return err
		}
	}
	return r.follow(ctx, changed)
}

// follow updates the keys after each change, and repairs them in between. It returns nil once changed is closed and
// the keys are removed. Its errors are those of settle.
func (r *registration) follow(ctx context.Context, changed <-chan struct{}) (err error) {
	for checking := true; checking && err == nil; {
		select {
		case _, checking = <-changed:
			err = r.settle(ctx, writeKeys)
		case <-time.After(r.repairInterval):
			err = r.repair(ctx)
		case <-ctx.Done():
			err = context.Cause(ctx)
		}
	}
	return err
}

// repair writes keys again that have been deleted, and removes unwanted ones that a restore has brought back.
func (r *registration) repair(ctx context.Context) error {
	missing, attached, err := r.keys.read(ctx)
	switch wanted := r.wanted.Load(); {
	case isOutage(err) || ctx.Err() != nil: // The renewals report an outage that matters.
	case err != nil:
		r.reportOnce("cannot check that the keys exist", err)
	case wanted && len(missing) > 0:
		if err := r.settle(ctx, writeMissingKeys); err != nil { // The keys may be missing because the lease has ended.
			return err
		}
		r.log.print(fmt.Sprintf("the key %q was missing, and has been written again", missing[0].Name))
	case !wanted && len(attached) > 0:
		return r.settle(ctx, writeMissingKeys)
	}
	return nil
}

// settle makes the change write if the keys are wanted, and otherwise removes them. It repeats the update until that
// succeeds. Its error is the cause of ctx, or matches client.ErrLost.
//
// An update has no timeout, so the client normally learns its outcome before the next one begins. Otherwise the write may
// still commit. A removal that finds no keys would not prevent that, so the write is first repeated until it succeeds.
func (r *registration) settle(ctx context.Context, write keyChange) error {
	for inDoubt := false; ctx.Err() == nil; clock.Pause(ctx, retryPause) {
		change := removeKeys
		err := r.keys.update(ctx, func() keyChange {
			change = removeKeys
			if inDoubt || r.wanted.Load() {
				change = write
			}
			return change
		})
		if err == nil || errors.Is(err, client.ErrLost) {
			r.lastProblem = ""
			return err
		}
		if ctx.Err() == nil {
			r.reportOnce("cannot update the keys; retrying", err)
		}
		inDoubt = inDoubt || change == write && client.Uncertain(err)
	}
	return context.Cause(ctx)
}

// reportOnce prints a problem, unless it continues the last one. The errors of one outage differ in their details, and count as one.
func (r *registration) reportOnce(what string, err error) {
	message := fmt.Sprintf("%s: %v", what, err)
	problem := message
	if isOutage(err) {
		problem = what
	}
	if problem != r.lastProblem {
		r.lastProblem = problem
		r.log.print(message)
	}
}

// release revokes the current lease of a registration that has stopped. The command does not depend on that lease, so its loss is no error.
func (r *registration) release(ctx context.Context) error {
	if r.keys == nil {
		return nil
	}
	if err := r.keys.Revoke(ctx); !errors.Is(err, client.ErrLost) {
		return err
	}
	return nil
}
