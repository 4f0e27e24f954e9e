package fsm

import (
	"bytes"
	"errors"
	"io"
)

// Ingest consumes a snapshot stream as it arrives and writes to rest the input for Restore. No
// entries may be applied in the meantime.
//
// If the replica has no state to lose and already reserves the snapshot's range, Ingest writes the
// keys straight into the store, and rest receives only the header. Otherwise rest receives the
// whole stream.
//
// In the first case, the replica is marked Empty from before the first key until Restore. Data left
// by a crash is therefore never read, and is deleted by the next snapshot or with the replica. The
// keys are durable before anything is written to rest.
func (m *Machine) Ingest(stream io.Reader, rest io.Writer) error {
	s, stream, err := PeekHeader(stream)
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
	err = m.loader().ingestRanges(in, &s, all, len(all))
	if err == nil {
		err = in.live.compare(&s)
	}
	if err != nil {
		return errors.Join(err, m.loader().clearAll(&s, all)) // the disk may be full
	}
	if err := m.store.Checkpoint(nil); err != nil {
		return err
	}
	out := newStreamWriter(rest)
	out.header(ingestedMagic, &s)
	return out.end()
}

// PeekHeader is like ReadHeader, but also returns a reader of the whole stream to use instead of r.
func PeekHeader(r io.Reader) (State, io.Reader, error) {
	var head bytes.Buffer
	s, err := ReadHeader(io.TeeReader(r, &head))
	return s, io.MultiReader(&head, r), err
}
