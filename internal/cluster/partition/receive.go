package partition

import (
	"io"

	"kahuna/internal/state/fsm"
)

// preload has the state machine take a snapshot while it arrives, for as long as the disk has room: the store does not survive a full one. When
// that has failed, the next ones go to the spool. It needs no reserve, and does not keep the sender waiting as a busy store may.
func (r *Replica) preload(stream io.Reader, spool io.Writer) error {
	if r.spools.Load() {
		_, err := io.Copy(spool, stream)
		return err
	}
	if r.cfg.Room != nil {
		stream = checkedReader{stream, r.cfg.Room}
	}
	err := r.machine.Preload(stream, spool)
	r.spools.Store(err != nil)
	return err
}

// checkedReader reads until a check fails.
type checkedReader struct {
	src   io.Reader
	check func() error
}

func (r checkedReader) Read(b []byte) (int, error) {
	if err := r.check(); err != nil {
		return 0, err
	}
	return r.src.Read(b)
}

// admit judges a snapshot that was received, by its beginning.
func (r *Replica) admit(stream io.Reader) error {
	s, err := fsm.Head(stream)
	if err != nil {
		return err
	}
	return r.cfg.Admit(&s)
}
