package logbuffer

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// output records the first word of each line.
type output struct {
	open chan struct{} // Write blocks until it is closed

	mu    sync.Mutex
	err   error
	words []string
}

func (o *output) Write(line []byte) (int, error) {
	<-o.open
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.err != nil {
		return 0, o.err
	}
	o.words = append(o.words, strings.Fields(string(line))[0])
	return len(line), nil
}

func (o *output) expect(t *testing.T, want ...string) {
	t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.Equal(o.words, want) {
		t.Errorf("the output has %q, want %q", o.words, want)
	}
}

func blockedWriter() (*Writer, *output) {
	o := &output{open: make(chan struct{})}
	return New(o, func(lines uint64) { fmt.Fprintf(o, "lost=%d", lines) }), o
}

func TestWorkingOutputHasTheLineWhenWriteReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, o := blockedWriter()
		time.AfterFunc(writeWait/2, func() { close(o.open) })
		fmt.Fprint(w, "a")
		o.expect(t, "a")
	})
}

func TestBlockedOutputDelaysOneWriteAndLosesTheNewestLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, o := blockedWriter()
		began := time.Now()
		for i := range 7 {
			fmt.Fprint(w, i, strings.Repeat(" ", bufferBytes/4-1))
		}
		if took := time.Since(began); took != writeWait || w.Dropped() != 3 || !w.Losing() {
			t.Errorf("the writes took %v and dropped %d lines", took, w.Dropped())
		}
		w.Flush(time.Second)
		o.expect(t)

		close(o.open)
		w.Flush(time.Second)
		fmt.Fprint(w, "later")
		o.expect(t, "0", "1", "2", "3", "lost=3", "later")
		if w.Losing() {
			t.Error("the output still counts as blocked")
		}
	})
}

func TestFailingOutputCountsItsLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, o := blockedWriter()
		close(o.open)
		o.err = syscall.ENOSPC
		for range 2 {
			if _, err := fmt.Fprint(w, "refused"); err != nil {
				t.Error(err)
			}
		}
		o.err = nil
		fmt.Fprint(w, "a")
		fmt.Fprint(w, "b")
		o.expect(t, "a", "lost=2", "b")
	})
}
