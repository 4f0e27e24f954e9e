// Package logbuffer keeps a blocked log from blocking the goroutines that write to it.
//
// The output of a log is often a pipe whose reader, such as journald or a container runtime, can stop.
// Code logs while it holds locks and during elections, so it must not wait for that reader.
package logbuffer

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// bufferBytes limits the lines that wait for the output.
	bufferBytes = 4 << 20
	// writeWait is how long Write waits for the output. The wait lets a line reach a working output
	// before the caller continues, so that a crash does not lose it.
	writeWait = 10 * time.Millisecond
)

// Writer passes lines to an output in order, and drops those that the output does not take. It is safe
// for concurrent use.
type Writer struct {
	out    io.Writer
	report func(lines uint64)
	// dropped counts the lines that found the buffer full or that the output refused.
	dropped atomic.Uint64
	// reported is the part of dropped that report has been called with. Only drain changes it.
	reported atomic.Uint64
	// refusing is set if the last write to out has failed. Only drain uses it.
	refusing bool

	mu sync.Mutex
	// queue has the waiting lines. A nil element marks the place of dropped ones.
	queue [][]byte
	// bytes is the size of the lines that are in the queue or being written.
	bytes int
	// drained is closed when the output has taken all lines. It is nil while drain does not run.
	drained chan struct{}
	// stalled is set from a Write that waited in vain until the output has taken all lines.
	stalled bool
}

// New returns a Writer for out. When out accepts lines again after a loss, the Writer calls report with
// the number of lost lines. report may write to out, but not to the Writer.
func New(out io.Writer, report func(lines uint64)) *Writer {
	return &Writer{out: out, report: report}
}

// Write queues one line, or drops it if the buffer is full. It never fails. It waits briefly for the
// output, unless the output is already known to be behind.
func (w *Writer) Write(line []byte) (int, error) {
	drained := w.enqueue(line)
	if drained == nil || await(drained, writeWait) {
		return len(line), nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.drained == drained {
		w.stalled = true
	}
	return len(line), nil
}

// enqueue returns the channel for which Write waits, or nil if it must not wait.
func (w *Writer) enqueue(line []byte) chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.bytes > 0 && w.bytes+len(line) > bufferBytes {
		w.dropped.Add(1)
		if len(w.queue) == 0 || w.queue[len(w.queue)-1] != nil {
			w.queue = append(w.queue, nil)
		}
		return nil
	}
	w.queue = append(w.queue, bytes.Clone(line))
	w.bytes += len(line)
	if w.drained == nil {
		w.drained = make(chan struct{})
		go w.drain()
	}
	if w.stalled {
		return nil
	}
	return w.drained
}

// drain writes lines until the queue is empty. Each line has its own write, because a pipe keeps only
// short writes of several processes apart.
func (w *Writer) drain() {
	for lines := w.take(); lines != nil; lines = w.take() {
		for _, line := range lines {
			if line != nil {
				w.writeLine(line)
			} else if !w.refusing {
				w.reportLoss()
			}
		}
	}
}

func (w *Writer) writeLine(line []byte) {
	_, err := w.out.Write(line)
	if err != nil {
		w.dropped.Add(1)
	} else if w.refusing {
		w.reportLoss()
	}
	w.refusing = err != nil

	w.mu.Lock()
	defer w.mu.Unlock()
	w.bytes -= len(line)
}

func (w *Writer) reportLoss() {
	if dropped := w.dropped.Load(); dropped > w.reported.Load() {
		w.report(dropped - w.reported.Load())
		w.reported.Store(dropped)
	}
}

// take empties the queue and returns its lines. If there are none, drain must return.
func (w *Writer) take() [][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	lines := w.queue
	w.queue = nil
	if lines == nil {
		close(w.drained)
		w.drained = nil
		w.stalled = false
	}
	return lines
}

// Flush waits until the output has taken all lines, for at most limit.
func (w *Writer) Flush(limit time.Duration) {
	w.mu.Lock()
	drained := w.drained
	w.mu.Unlock()
	if drained != nil {
		await(drained, limit)
	}
}

// Dropped returns the number of lines that were lost.
func (w *Writer) Dropped() uint64 { return w.dropped.Load() }

// Losing reports whether lines were lost and the output has not worked since.
func (w *Writer) Losing() bool { return w.reported.Load() < w.dropped.Load() }

// await reports whether done was closed within limit.
func await(done <-chan struct{}, limit time.Duration) bool {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}
