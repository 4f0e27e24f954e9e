package cli

import (
	"context"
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
}

// watchWithCommand calls run with each listing of the prefixes in c.args, until a permanent error or a final one of run.
func watchWithCommand(c *session, run func(input *os.File) (failure, final error)) error {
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
	for pauses := backoff.New(rerunPauseFirst, rerunPauseMax); ; {
		input, err := w.listing()
		if err != nil {
			return err
		}
		startReaders()
		failure, err := run(input)
		input.Close()
		if err != nil {
			return err
		}
		var rerun <-chan time.Time
		if failure == nil {
			pauses.Reset()
		} else {
			pause := pauses.Next()
			printError(c.log, fmt.Errorf("%w; it runs again after the next change, or in %v", failure, pause))
			rerun = time.After(pause)
		}
		if err := w.awaitChange(rerun); err != nil {
			return err
		}
	}
}

// awaitChange waits for a change that the last listing lacks, or for rerun.
func (w *commandWatch) awaitChange(rerun <-chan time.Time) error {
	for {
		select {
		case err := <-w.failed:
			return err
		case <-rerun:
			return nil
		case timestamp := <-w.changed:
			if timestamp > w.listedAt.Load() {
				return nil
			}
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
func (w *commandWatch) listing() (file *os.File, err error) {
	err = w.outlast(func(bool) (err error) {
		began := time.Now()
		for attempts := 1; ; attempts++ {
			file, err = w.list()
			if !errors.Is(err, client.ErrCollected) {
				return err
			}
			if attempts >= 3 && time.Since(began) > w.Timeout {
				return fmt.Errorf("%d listings in a row have failed; write keys that change often without NOREV: %w", attempts, err)
			}
		}
	})
	return file, err
}

// list returns an unlinked file with the present keys of all prefixes. Unlike a pipe, a file does not end early if
// this process is killed, and the command need not read it.
func (w *commandWatch) list() (*os.File, error) {
	now, err := w.timestamp()
	if err != nil {
		return nil, err
	}
	file, err := os.CreateTemp("", "kahuna-watch-")
	if err != nil {
		return nil, fmt.Errorf("cannot store the command's input; set TMPDIR to a writable directory: %w", err)
	}
	err = os.Remove(file.Name())
	for i := 0; err == nil && i < len(w.args); i++ {
		err = listPrefix(w.session, file, w.args[i], strconv.FormatUint(uint64(now), 10))
	}
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	w.listedAt.Store(int64(now))
	return file, nil
}
