// Package logtest captures log output in tests.
package logtest

import (
	"bytes"
	"sync"
)

// Buffer collects what a logger writes. Unlike a bytes.Buffer behind zerolog.SyncWriter, it may be
// read while other goroutines write. Use it in a synctest bubble too: the race detector does not
// order a timer's function after the writes that precede it in fake time.
type Buffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

// Write appends p.
func (b *Buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

// String returns everything written since the last Reset.
func (b *Buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// Reset empties the buffer.
func (b *Buffer) Reset() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf.Reset()
}
