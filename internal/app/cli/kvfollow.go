package cli

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"kahuna/client"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/clock/backoff"
)

const (
	// The pause before a failed run is repeated doubles from rerunPauseFirst to rerunPauseMax.
	rerunPauseFirst, rerunPauseMax = time.Second, time.Minute
	// outagePause separates two requests during an outage, each of which also retries by itself.
	outagePause = 100 * time.Millisecond
	// settleFactor is how many times --settle a change waits at most for a quiet time.
	settleFactor = 4
)

// commandWatch is kv watch with a command. It lists all prefixes at one timestamp, runs the command, and waits for a
// change after that timestamp. The changes only tell it when to list again, so it keeps no copy of the keys.
type commandWatch struct {
	*session
	// listedAt is the timestamp of the last listing.
	listedAt atomic.Int64
	// The reader of each prefix sends the timestamps of changes on changed, and its permanent error on failed.
	changed chan int64
	failed  chan error
	// stalled counts the requests that wait for the end of an outage.
	stalled atomic.Int32
	// firstChange and lastChange are when the watch has learned of changes that the last listing lacks. firstChange is zero without one.
	firstChange, lastChange time.Time
}

// runInput is an unlinked file with a listing. Unlike a pipe, a file does not end early if this process is killed, and
// the command need not read it.
type runInput struct {
	*os.File
	// digest covers the keys and values. It leaves out the revisions, which also change with a write of the same value.
	digest []byte
}

// runFunc runs the command once, and stops it if ctx ends. failure describes a failed run, and final is an error that ends the watch.
type runFunc func(ctx context.Context, input *os.File) (failure, final error)

// watchWithCommand calls run with each listing of the prefixes in c.args, until a permanent error or a final one of run.
func watchWithCommand(c *session, run runFunc) error {
	var readers sync.WaitGroup
	defer readers.Wait()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	c.ctx = ctx
	w := &commandWatch{session: c, changed: make(chan int64), failed: make(chan error, len(c.args))}
	startReaders := sync.OnceFunc(func() {
		for _, prefix := range c.args {
			readers.Go(func() { w.failed <- w.readFeed(prefix) })
		}
	})
	var applied []byte // the digest of the last run's input, or nil if that run has failed
	for pauses := backoff.New(rerunPauseFirst, rerunPauseMax); ; {
		input, err := w.listing()
		if err != nil {
			return err
		}
		startReaders()
		var failure error
		if !bytes.Equal(input.digest, applied) {
			failure, err = w.supervise(run, input.File)
		}
		input.Close()
		if err != nil {
			return err
		}
		var rerun <-chan time.Time
		if failure == nil {
			applied = input.digest
			pauses.Reset()
		} else {
			applied = nil
			pause := pauses.Next()
			printError(c.log, fmt.Errorf("%w; it runs again after the next change, or in %v", failure, pause))
			rerun = time.After(pause)
		}
		if err := w.awaitChange(rerun); err != nil {
			return err
		}
	}
}

// supervise calls run, and stops it once it has delayed a change for --run-timeout. A run that delays nothing may take any time.
func (w *commandWatch) supervise(run runFunc, input *os.File) (failure, final error) {
	ctx, cancel := context.WithCancelCause(w.ctx)
	defer cancel(nil)
	done := make(chan struct{})
	go func() {
		defer close(done)
		failure, final = run(ctx, input)
	}()
	timeout := w.Duration("run-timeout")
	var overdue <-chan time.Time
	for changed := w.changed; ; {
		select {
		case <-done:
			return failure, final
		case timestamp := <-changed:
			if w.noteChange(timestamp) && timeout > 0 {
				overdue = time.After(timeout)
			}
			if !w.firstChange.IsZero() {
				changed = nil // The readers pause, because the next listing covers the later changes.
			}
		case <-overdue:
			cancel(fmt.Errorf("the run has delayed a change for --run-timeout of %v", timeout))
		}
	}
}

// noteChange records a change, and reports whether the last listing lacks it.
func (w *commandWatch) noteChange(timestamp int64) bool {
	if timestamp <= w.listedAt.Load() {
		return false
	}
	w.lastChange = time.Now()
	if w.firstChange.IsZero() {
		w.firstChange = w.lastChange
	}
	return true
}

// awaitChange waits until the changes that the last listing lacks have settled. Without such a change, it waits for rerun.
func (w *commandWatch) awaitChange(rerun <-chan time.Time) error {
	settle := w.Duration("settle")
	if !w.firstChange.IsZero() { // It came during the run, which has kept the readers from reporting later ones.
		w.lastChange = time.Now()
	}
	for due := rerun; ; {
		if !w.firstChange.IsZero() {
			left := min(time.Until(w.lastChange.Add(settle)), time.Until(w.firstChange.Add(settleFactor*settle)))
			if left <= 0 {
				w.firstChange = time.Time{}
				return nil
			}
			due = time.After(left)
		}
		select {
		case err := <-w.failed:
			return err
		case <-due:
			w.firstChange = time.Time{}
			return nil
		case timestamp := <-w.changed:
			w.noteChange(timestamp)
		}
	}
}

// readFeed reports the changes under a prefix, on a connection of its own. It skips those that a listing has covered.
func (w *commandWatch) readFeed(prefix string) error {
	c := newSession(w.invocation, w.Options)
	defer c.Close()
	for position := int64(0); ; {
		position = max(position, w.listedAt.Load())
		var next int64
		var changes []client.Reply
		err := w.outlast(func(retry bool) (err error) {
			next, changes, err = readChanges(c, []string{"KCHANGES", prefix, "KEYSONLY", "COUNT", "1", "SINCE", strconv.FormatInt(position, 10)}, !retry)
			return err
		})
		changedAt := position + 1 // Any change may have followed a position that was collected.
		switch {
		case errors.Is(err, client.ErrCollected):
		case err != nil:
			return err
		case len(changes) == 0:
			position = next
			continue
		default:
			last, ok := parseChangeEntry(&changes[len(changes)-1], false)
			if !ok {
				return remote.Malformed("KCHANGES")
			}
			position, changedAt = next, last.timestamp.Int
		}
		select {
		case w.changed <- changedAt:
		case <-w.ctx.Done():
			return w.ctx.Err()
		}
	}
}

// outlast repeats request for as long as the cluster is unavailable. It reports an outage once for all requests.
func (w *commandWatch) outlast(request func(retry bool) error) error {
	unavailable := func(err error) bool { return w.ctx.Err() == nil && (client.Unchanged(err) || client.Uncertain(err)) }
	err := request(false)
	if !unavailable(err) {
		return err
	}
	if w.stalled.Add(1) == 1 {
		printError(w.log, fmt.Errorf("waiting for the cluster: %w", err))
	}
	defer w.stalled.Add(-1)
	for unavailable(err) {
		time.Sleep(outagePause)
		err = request(true)
	}
	return err
}

// listing calls list until it succeeds. The history lacks a NOREV value that is replaced during a listing, so listing
// gives up if that happens in every attempt for --timeout, and in at least three.
func (w *commandWatch) listing() (input runInput, err error) {
	err = w.outlast(func(bool) (err error) {
		began := time.Now()
		for attempts := 1; ; attempts++ {
			input, err = w.list()
			if !errors.Is(err, client.ErrCollected) {
				return err
			}
			if attempts >= 3 && time.Since(began) > w.Timeout {
				return fmt.Errorf("%d listings in a row have failed; write keys that change often without NOREV: %w", attempts, err)
			}
		}
	})
	return input, err
}

// list returns the present keys of all prefixes.
func (w *commandWatch) list() (runInput, error) {
	now, err := w.timestamp()
	if err != nil {
		return runInput{}, err
	}
	file, err := os.CreateTemp("", "kahuna-watch-")
	if err != nil {
		return runInput{}, fmt.Errorf("cannot store the command's input; set TMPDIR to a writable directory: %w", err)
	}
	digest := sha256.New()
	err = os.Remove(file.Name())
	for i := 0; err == nil && i < len(w.args); i++ {
		err = listPrefix(w.session, file, w.args[i], strconv.FormatUint(uint64(now), 10), func(entry *client.Reply) { addToDigest(digest, entry) })
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return runInput{}, err
	}
	w.listedAt.Store(int64(now))
	return runInput{file, digest.Sum(nil)}, nil
}

// addToDigest writes the key and the value of an entry of KPREFIX. Only the revision shows the change of a collection that is too large to list.
func addToDigest(digest io.Writer, entry *client.Reply) {
	key, value, revision := entry.Parts[0].Text, &entry.Parts[1], entry.Parts[2].Int
	if !value.Nil() {
		revision = 0
	}
	fmt.Fprintf(digest, "%q %d %c %q\n", key, revision, value.Kind, texts(value))
}
