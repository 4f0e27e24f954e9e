package server

import "io"

// inputBuffer holds the bytes that were read from a connection and are still needed. It doubles
// when it is full, and never grows by a length that the client declares.
type inputBuffer struct {
	buf    []byte
	start  int // the first byte that is still needed
	pos    int // the first byte that has not been validated
	seen   int // the first byte not yet searched for a newline; pos <= seen
	end    int
	budget *budget // shared by all connections; nil means unbounded
	// expected is the size at which the buffer holds the whole current command, or 0 if that is not
	// known. It keeps the last doubling from overshooting.
	expected int
}

// inputBytesMin is the size of the smallest buffer. An idle plain socket holds no buffer.
const inputBytesMin = 4 << 10

// discard drops everything before buf[needed].
func (b *inputBuffer) discard(needed int) {
	b.start = needed
	if b.start == b.end {
		b.start, b.pos, b.seen, b.end = 0, 0, 0, 0
	}
}

// compact moves the held bytes to the front if little room is left after them. It returns the
// distance moved.
func (b *inputBuffer) compact() (by int) {
	if len(b.buf)-b.end >= len(b.buf)/4 {
		return 0
	}
	return b.moveToFront()
}

// moveToFront moves the held bytes to the front and returns the distance moved.
func (b *inputBuffer) moveToFront() (by int) {
	by = b.start
	copy(b.buf, b.buf[b.start:b.end])
	b.start, b.pos, b.end = 0, b.pos-by, b.end-by
	b.seen = max(b.seen-by, b.pos)
	return by
}

// fill reads once. full reports whether the read filled the buffer.
func (b *inputBuffer) fill(r io.Reader) (n int, full bool, err error) {
	if s, ok := r.(*source); ok && s.raw != nil && len(b.buf) == 0 {
		return b.fillPage(s)
	}
	if b.end == len(b.buf) {
		size := max(inputBytesMin, 2*len(b.buf))
		if b.expected > len(b.buf) {
			size = min(size, b.expected+inputBytesMin)
		}
		if err := b.resize(size); err != nil {
			return 0, false, err
		}
	}
	n, err = r.Read(b.buf[b.end:])
	b.end += n
	return n, b.end == len(b.buf), err
}

// fillPage is fill for a connection that holds no buffer.
func (b *inputBuffer) fillPage(s *source) (n int, full bool, err error) {
	p, n, err := s.readPage()
	if p == nil {
		return 0, false, err
	}
	if !b.budget.take(inputBytesMin) {
		pages.Put(p)
		return 0, false, errInputMemory
	}
	b.buf, b.end = p[:], n
	return n, n == len(b.buf), err
}

// releaseIdle returns an empty minimum-size buffer to the pool. The next read takes one only when
// data has arrived.
func (b *inputBuffer) releaseIdle() {
	if b.start == b.end && len(b.buf) == inputBytesMin {
		pages.Put((*page)(b.buf))
		b.free()
	}
}

// resize copies the bytes to a new buffer, which must be large enough for them. Offsets stay valid.
func (b *inputBuffer) resize(size int) error {
	if !b.budget.take(size - len(b.buf)) {
		return errInputMemory
	}
	buf := make([]byte, size)
	copy(buf, b.buf[:b.end])
	b.buf = buf
	return nil
}

// shrink frees a large buffer if it is empty.
func (b *inputBuffer) shrink() {
	if b.start == b.end && len(b.buf) > inputBytesMin {
		b.free()
	}
}

// free drops the buffer and returns its size to the budget.
func (b *inputBuffer) free() {
	b.budget.take(-len(b.buf))
	b.buf = nil
	b.start, b.pos, b.seen, b.end = 0, 0, 0, 0
}
