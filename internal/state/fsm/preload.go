package fsm

import (
	"bytes"
	"errors"
	"io"
)

// Preload takes a snapshot stream while it arrives, and writes to rest what Restore is to be given in its place. Nothing may be applied meanwhile.
//
// A replica that has nothing to lose, and claims the stream's range already, puts the keys into the store at once, and what is left is the
// stream's head. For any other all of it is left. The former is Empty from before the first key until that Restore, so what a crash
// leaves is never read, and is cleared by the next snapshot or with the replica. The keys are durable before anything is written to rest.
func (m *Machine) Preload(stream io.Reader, rest io.Writer) error {
	s, stream, err := Peek(stream)
	if err != nil {
		return err
	}
	before := m.State()
	if m.id == Meta || before.Index > 0 || Compare(s.From, before.From) != 0 || Compare(s.To, before.To) != 0 {
		_, err := io.Copy(rest, stream)
		return err
	}
	in := newStreamReader(stream)
	if _, err := in.header(); err != nil || in.ingested {
		return ErrSnapshot
	}
	m.restores.Add(1)
	if err := m.installState(&State{Empty: true, From: s.From, To: s.To}); err != nil {
		return err
	}
	all := ranges(m.id, &s)
	if err := m.ingestRanges(in, all, len(all)); err != nil {
		return errors.Join(err, m.clearAll(all)) // it may be the disk that is full
	}
	if err := m.store.Checkpoint(nil); err != nil {
		return err
	}
	out := newStreamWriter(rest)
	out.header(ingestedMagic, &s)
	return out.end()
}

// Peek is Head, and gives a reader of the whole stream, which is to be used in place of r.
func Peek(r io.Reader) (State, io.Reader, error) {
	var head bytes.Buffer
	s, err := Head(io.TeeReader(r, &head))
	return s, io.MultiReader(&head, r), err
}
