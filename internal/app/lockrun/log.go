package lockrun

import (
	"fmt"
	"io"
	"time"

	"kahuna/internal/base/text"
)

// flushTimeout is how long the program waits at its end for an output that nobody reads.
const flushTimeout = 2 * time.Second

// messageLog writes messages for the user in the background, so that a full output blocks nothing else.
type messageLog struct {
	queue   chan string // overflows only if nobody reads the output
	written chan struct{}
}

func newMessageLog(w io.Writer) *messageLog {
	l := &messageLog{queue: make(chan string, 16), written: make(chan struct{})}
	go func() {
		defer close(l.written)
		for message := range l.queue {
			fmt.Fprintf(w, "kahuna: %s\n", text.Escape(message))
		}
	}()
	return l
}

func (l *messageLog) print(message string) {
	select {
	case l.queue <- message:
	default:
	}
}

// close waits until the messages are written, for at most flushTimeout.
func (l *messageLog) close() {
	close(l.queue)
	select {
	case <-l.written:
	case <-time.After(flushTimeout):
	}
}
