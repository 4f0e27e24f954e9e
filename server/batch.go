package server

import (
	"bytes"
	"slices"

	"github.com/tidwall/redcon"
)

// Command is one request of a client.
//
// Args holds the command name and its arguments. The session owns them permanently. Small commands
// of one batch share an allocation of up to 64 KiB, so the session should copy an argument that it
// keeps for long.
type Command struct {
	Args [][]byte
	// Refused is set, and Args is empty, if the command was discarded for its size or for lack of
	// memory. It is the error to reply with, such as "ERR argument is too large (limit N bytes)".
	// Inside MULTI, a refused command aborts the transaction.
	Refused string
}

// runBytesMax bounds the memory that one retained argument can pin beyond its own command.
const runBytesMax = 64 << 10

// batch decodes frames into commands. It reuses the slice of commands, but not their arguments.
type batch struct{ cmds []Command }

// take decodes the scanner's frames into commands that do not alias its buffer. The returned slice
// is valid until the next call. A command that only a web browser would send ends the batch and
// sets the scanner's error.
func (b *batch) take(g *scanner) []Command {
	clear(b.cmds)
	b.cmds = b.cmds[:0]
	for frames := g.frames; len(frames) > 0; {
		n := runLength(frames)
		if err := b.decode(g.buf, frames[:n]); err != nil {
			g.err = err
			break
		}
		frames = frames[n:]
	}
	return b.cmds
}

// runLength returns how many leading frames are copied together. They are adjacent in the buffer
// and span at most runBytesMax.
func runLength(frames []frame) int {
	n := 1
	if !frames[0].plain() {
		return n
	}
	for n < len(frames) && frames[n].plain() && frames[n].to-frames[0].from <= runBytesMax {
		n++
	}
	return n
}

func (f *frame) plain() bool { return f.inline == nil && f.refused == "" }

// decode copies one run of frames and parses the copy with redcon.
func (b *batch) decode(buf []byte, run []frame) *protocolError {
	first, last := &run[0], &run[len(run)-1]
	if first.refused != "" {
		b.cmds = append(b.cmds, Command{Refused: first.refused})
		return nil
	}
	if first.inline != nil {
		return b.add(first.inline)
	}
	data, base := bytes.Clone(buf[first.from:last.to]), first.from
	room := make([][]byte, argcSum(run))
	for i := range run {
		f := &run[i]
		args := room[:0:f.argc]
		room = room[f.argc:]
		complete, args, _, _, err := redcon.ReadNextCommand(data[f.from-base:f.to-base], args)
		if err != nil || !complete || len(args) != f.argc {
			// The scanner and redcon disagree, so neither result can be trusted.
			return errArgs
		}
		if err := b.add(args); err != nil {
			return err
		}
	}
	return nil
}

func argcSum(run []frame) (n int) {
	for i := range run {
		n += run[i].argc
	}
	return n
}

// add adds a command. It limits the capacity of each argument, so that an append cannot overwrite the
// next one.
func (b *batch) add(args [][]byte) *protocolError {
	if crossProtocol(args[0]) {
		return errCrossProtocol
	}
	for i, arg := range args {
		args[i] = slices.Clip(arg)
	}
	b.cmds = append(b.cmds, Command{Args: args})
	return nil
}

// crossProtocol reports whether a command name starts an HTTP request, which a malicious web page
// can make a browser send to this port.
func crossProtocol(name []byte) bool {
	switch len(name) {
	case 4:
		return bytes.EqualFold(name, []byte("post"))
	case 5:
		return bytes.EqualFold(name, []byte("host:"))
	}
	return false
}
