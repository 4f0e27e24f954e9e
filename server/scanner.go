package server

import (
	"bytes"
	"io"

	"kahuna/internal/base/memory"
)

// frame is one complete command in the scanner's buffer.
type frame struct {
	from, to int      // the offsets of its RESP form in the buffer
	argc     int      // the number of arguments
	size     int      // its size on the wire
	inline   [][]byte // the arguments of an inline command; from and to are then unused
	refused  string   // the error reply, if the command was discarded for its size
}

// scanner validates the bytes of one connection and finds the complete commands in them.
//
// It is a state machine over buf[start:end]. It examines each byte once, and its result does not
// depend on how the bytes were split across reads. It never allocates by a declared length.
//
// buf[start:pos] is validated and still needed, and buf[pos:end] is not validated yet. The frames
// point into buf[start:pos], so they must be released before the buffer is filled again.
type scanner struct {
	inputBuffer
	frames []frame
	bytes  int            // the total size of the frames
	err    *protocolError // sticky; the frames found before it are valid

	sawInline bool // the client has sent an inline command

	argc    int // the argument count of the current command; 0 between commands
	left    int // the arguments that are not complete yet
	bulk    int // the length of the current argument; -1 before its length line
	from    int // the offset of the current command in buf
	size    int // the bytes of the current command declared so far
	refused string
	skip    int // the bytes of a refused command's argument still to discard

	// admit, if set, reserves memory for the frames and the current command; see conn.admit.
	admit    func(bytes int, first bool) (ok bool, refusal string)
	args     int // the total number of arguments of the frames
	admitted int // the bytes that admit has accepted for this batch
}

// scan finds complete commands until it runs out of bytes, reaches a batch limit or finds a
// protocol error.
func (g *scanner) scan(l *Limits) {
	for g.err == nil && len(g.frames) < l.PipelineCommands && g.bytes < l.PipelineBytes {
		if !g.transition(l) {
			return
		}
	}
}

// transition moves to the next state. It returns false if it needs more bytes or found an error.
func (g *scanner) transition(l *Limits) bool {
	switch {
	case g.argc == 0:
		return g.begin(l)
	case g.bulk < 0:
		return g.length(l)
	case g.refused != "":
		return g.skipRefused()
	default:
		return g.argument()
	}
}

// begin reads the first line of a command.
func (g *scanner) begin(l *Limits) bool {
	if g.pos == g.end {
		return false
	}
	g.from = g.pos
	if g.buf[g.pos] != '*' {
		return g.inline()
	}
	line, ok := g.line(errArgsLine)
	if !ok {
		return false
	}
	count, ok := declaredLength(line)
	switch {
	case !ok || count > argsMax:
		return g.fail(errArgs)
	case l.Unauthenticated && count > unauthArgsMax:
		return g.fail(errUnauthArgs)
	}
	g.advance(len(line) + 1)
	if count <= 0 { // As in Redis, a zero or negative count is ignored.
		return true
	}
	g.argc, g.left, g.bulk, g.size = count, count, -1, len(line)+1
	return true
}

// length reads the length line of an argument.
func (g *scanner) length(l *Limits) bool {
	line, ok := g.line(errBulkLine)
	if !ok {
		return false
	}
	if len(line) == 0 {
		return g.fail(errExpectedBulk(' '))
	}
	if line[0] != '$' {
		return g.fail(errExpectedBulk(line[0]))
	}
	n, ok := declaredLength(line)
	switch {
	case !ok || n < 0 || n > bulkBytesMax:
		return g.fail(errBulk)
	case l.Unauthenticated && n > unauthBulkBytesMax:
		return g.fail(errUnauthBulk)
	}
	size := g.size + len(line) + 1 + n + 2
	g.refuseLarge(n, size, l)
	if !g.reserve(size) {
		return false
	}
	g.size = size
	if g.refused != "" && g.size > skipBytesMax {
		return g.fail(errBulk)
	}
	g.advance(len(line) + 1)
	g.bulk, g.skip = n, n
	return true
}

func (g *scanner) refuseLarge(bulk, size int, l *Limits) {
	switch {
	case g.refused != "":
	case bulk > l.BulkBytes:
		g.refused = refusedBulk(l.BulkNamedBytes)
	case size > l.RequestBytes:
		g.refused = refusedRequest(l.RequestBytes)
	}
}

// reserve reserves memory for the current command at the given size, or refuses the command. It
// returns false if the frames must be served first.
func (g *scanner) reserve(size int) bool {
	cost := CommandCost(g.bytes+size, g.args+g.argc)
	if g.admit == nil || g.refused != "" || cost <= max(g.admitted, memory.FreeBytes) {
		return true
	}
	cost += min(cost/2, 64<<10) // Reserve ahead, so that a pipeline takes the pool's lock rarely.
	ok, refusal := g.admit(cost, len(g.frames) == 0)
	g.refused = refusal
	if ok && refusal == "" {
		g.admitted = cost
	}
	return ok
}

// argument skips over an argument once all of it has arrived.
func (g *scanner) argument() bool {
	if g.end-g.pos < g.bulk+2 {
		// The command's reservation ended with the previous batch, if it began in that batch.
		return len(g.frames) == 0 && g.reserve(g.size) && g.refused != ""
	}
	g.pos += g.bulk
	return g.endArgument()
}

// skipRefused discards the received part of an argument of a refused command.
func (g *scanner) skipRefused() bool {
	n := min(g.skip, g.end-g.pos)
	g.pos += n
	g.skip -= n
	return g.skip == 0 && g.end-g.pos >= 2 && g.endArgument()
}

// endArgument skips the CRLF after an argument. Both bytes must have arrived.
func (g *scanner) endArgument() bool {
	if g.buf[g.pos] != '\r' || g.buf[g.pos+1] != '\n' {
		return g.fail(errBulk)
	}
	g.advance(2)
	g.bulk = -1
	g.left--
	if g.left == 0 {
		g.found(frame{from: g.from, to: g.pos, argc: g.argc, size: g.size, refused: g.refused})
		g.argc, g.refused = 0, ""
	}
	return true
}

// inline reads a command given as a line of text.
func (g *scanner) inline() bool {
	line, ok := g.line(errInline)
	if !ok {
		return false
	}
	args, perr := splitLine(line)
	if perr != nil {
		return g.fail(perr)
	}
	g.advance(len(line) + 1)
	if len(args) > 0 {
		g.sawInline = true
		g.found(frame{inline: args, argc: len(args), size: len(line) + 1})
	}
	return true
}

func (g *scanner) found(f frame) {
	g.frames = append(g.frames, f)
	g.bytes += f.size
	g.args += f.argc
}

// line returns the bytes before the next newline without consuming them. It does not search the
// same bytes twice.
func (g *scanner) line(tooLong *protocolError) (line []byte, ok bool) {
	n := bytes.IndexByte(g.buf[g.seen:g.end], '\n')
	if n < 0 {
		g.seen = g.end
		if g.end-g.pos > lineBytesMax {
			g.fail(tooLong)
		}
		return nil, false
	}
	line = g.buf[g.pos : g.seen+n]
	if len(line) > lineBytesMax {
		g.fail(tooLong)
		return nil, false
	}
	return line, true
}

// declaredLength parses the number in a line such as "*3" or "$12", which must end in CR.
func declaredLength(line []byte) (n int, ok bool) {
	last := len(line) - 1
	if last < 1 || line[last] != '\r' {
		return 0, false
	}
	return parseLength(line[1:last])
}

func (g *scanner) advance(n int) {
	g.pos += n
	g.seen = g.pos
}

func (g *scanner) fail(err *protocolError) bool {
	g.err = err
	return false
}

// release drops the frames, which the caller has decoded, and the bytes that no partial command
// needs.
func (g *scanner) release() {
	if len(g.frames) > 0 {
		g.admitted = 0
	}
	clear(g.frames)
	g.frames = g.frames[:0]
	g.bytes, g.args = 0, 0
	if g.argc > 0 && g.refused == "" {
		g.discard(g.from)
	} else {
		g.discard(g.pos)
	}
}

// fill reads once. The frames must have been released.
func (g *scanner) fill(r io.Reader) (n int, full bool, err error) {
	g.from -= g.compact()
	g.expected = 0
	if g.argc > 0 && g.left == 1 && g.bulk >= 0 {
		g.expected = g.pos + g.bulk + 2
	}
	return g.inputBuffer.fill(r)
}

// shrink frees the memory that large batches needed. The frames must have been released.
func (g *scanner) shrink() {
	g.frames = nil
	g.inputBuffer.shrink()
}

// shrinkToFit is like shrink, but also replaces a buffer that is mostly empty.
func (g *scanner) shrinkToFit() {
	g.shrink()
	size := max(inputBytesMin, g.end-g.start)
	if size > len(g.buf)/2 {
		return
	}
	g.from -= g.moveToFront()
	g.resize(size) // The budget never refuses a smaller size.
}

// midCommand reports whether a partial command has arrived.
func (g *scanner) midCommand() bool { return g.argc > 0 || g.pos < g.end }
