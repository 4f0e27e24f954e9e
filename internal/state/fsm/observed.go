package fsm

import "kahuna/mvcc"

// RecordObserver learns of the progress of a read.
type RecordObserver interface {
	// ObserveRecord is called with the size of each record that was looked up. An error ends the read.
	ObserveRecord(bytes int) error
}

// Observed returns a reader that reports the lookups in r to observer, unless that is nil.
func Observed(r mvcc.Reader, observer RecordObserver) mvcc.Reader {
	if observer == nil {
		return r
	}
	return &observedReader{r, observer}
}

type observedReader struct {
	mvcc.Reader
	observer RecordObserver
}

func (r *observedReader) Get(key []byte) ([]byte, bool, error) {
	value, exists, err := r.Reader.Get(key)
	if err == nil {
		err = r.observer.ObserveRecord(len(value))
	}
	return value, exists, err
}
