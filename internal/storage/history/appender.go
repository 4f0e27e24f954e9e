package history

import (
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"

	"kahuna/internal/base/fs/fsync"
)

// Appender adds values to one value file after the other. It is not safe for concurrent use.
type Appender struct {
	dir  *Dir
	pace PaceFunc
	// file is the file that takes the next values. Its ID is 0 if they start a new one.
	file ValueFile
}

// PaceFunc may delay an Appender that has written a piece of about fsync.PieceBytes to a file, and has more to write.
type PaceFunc func(f *os.File, pieceBytes int64) error

// NewAppender returns an appender that begins with a new file. pace may be nil.
func (d *Dir) NewAppender(pace PaceFunc) *Appender { return &Appender{dir: d, pace: pace} }

// Seal makes sure that a file gets no further values.
func (a *Appender) Seal(id uint64) {
	if a.file.ID == id {
		a.file = ValueFile{}
	}
}

// Append durably writes values, and returns their pointers. The file is sealed once it has fileBytes. The caller must
// apply the change to the current set before it calls Append again. After an error, nothing has changed.
func (a *Appender) Append(values [][]byte, fileBytes int64) ([]Pointer, Change, error) {
	f := a.file
	if f.ID == 0 {
		f.ID = a.dir.lastID.Add(1)
		out, err := os.OpenFile(filepath.Join(a.dir.path, f.name()), os.O_CREATE|os.O_EXCL|os.O_RDWR, 0o600)
		if err != nil {
			return nil, Change{}, err
		}
		f.shared = &descriptor{File: out}
		a.dir.register(f.shared)
	}
	pointers, err := a.write(&f, values)
	if err != nil {
		return nil, Change{}, errors.Join(err, a.undo(&f))
	}
	a.file = f
	if f.Bytes >= fileBytes {
		a.Seal(f.ID)
	}
	return pointers, Change{extended: []ValueFile{f}}, nil
}

// write extends f by the values.
func (a *Appender) write(f *ValueFile, values [][]byte) (pointers []Pointer, err error) {
	isNew := f.Bytes == 0
	var piece []byte
	for i, value := range values {
		pointers = append(pointers, f.nextPointer(value))
		f.Bytes += int64(len(value))
		piece = append(piece, value...)
		more := i+1 < len(values)
		if more && len(piece) < fsync.PieceBytes {
			continue
		}
		f.checksum = crc32.Update(f.checksum, castagnoli, piece)
		_, err := f.shared.WriteAt(piece, f.Bytes-int64(len(piece)))
		if err == nil && more && a.pace != nil {
			err = a.pace(f.shared.File, int64(len(piece)))
		}
		if err != nil {
			return nil, err
		}
		piece = piece[:0]
	}
	if err := a.dir.Sync(f.shared.File); err != nil {
		return nil, err
	}
	if isNew {
		err = fsync.Sync(a.dir.path)
	}
	return pointers, err
}

// undo frees the space that a failed write to f has taken.
func (a *Appender) undo(f *ValueFile) error {
	if f.ID == a.file.ID {
		return f.shared.Truncate(a.file.Bytes)
	}
	a.dir.release(f.shared)
	return a.dir.remove(f.name())
}
