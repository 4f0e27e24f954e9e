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
	isNew, flags := f.ID == 0, os.O_WRONLY
	if isNew {
		f.ID = a.dir.lastID.Add(1)
		flags |= os.O_CREATE | os.O_EXCL
	}
	path := filepath.Join(a.dir.path, f.name())
	out, err := os.OpenFile(path, flags, 0o600)
	if err != nil {
		return nil, Change{}, err
	}
	defer out.Close()
	pointers, err := a.write(out, &f, values)
	if err == nil && isNew {
		err = fsync.Sync(a.dir.path)
	}
	if err == nil {
		err = a.dir.openValues(&f)
	}
	switch {
	case err != nil && isNew:
		return nil, Change{}, errors.Join(err, os.Remove(path))
	case err != nil:
		return nil, Change{}, errors.Join(err, out.Truncate(a.file.Bytes))
	}
	a.file = f
	if f.Bytes >= fileBytes {
		a.Seal(f.ID)
	}
	return pointers, Change{extended: []ValueFile{f}}, nil
}

// write adds the values to f, which is open as out, and syncs it.
func (a *Appender) write(out *os.File, f *ValueFile, values [][]byte) (pointers []Pointer, err error) {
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
		_, err := out.WriteAt(piece, f.Bytes-int64(len(piece)))
		if err == nil && more && a.pace != nil {
			err = a.pace(out, int64(len(piece)))
		}
		if err != nil {
			return nil, err
		}
		piece = piece[:0]
	}
	return pointers, a.dir.Sync(out)
}
