package kvfile

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
)

// spool holds bytes that are written once and then read. Beyond memoryMax, it moves them to a temporary
// file. That file has no name, so no other user can open it, and it does not outlive the process.
type spool struct {
	memoryMax int
	memory    []byte
	file      *os.File
	// size is the number of written bytes.
	size int64
}

// spoolBufferBytes is the size of the writes to the file.
const spoolBufferBytes = 64 << 10

// StorageError is a failure of a temporary file. The input may be valid.
type StorageError struct{ Err error }

func (e *StorageError) Error() string {
	return fmt.Sprintf("cannot use a temporary file: %v; set TMPDIR to a directory with room for the import", e.Err)
}

func (e *StorageError) Unwrap() error { return e.Err }

func (s *spool) write(b []byte) error {
	s.memory = append(s.memory, b...)
	s.size += int64(len(b))
	if len(s.memory) <= max(s.memoryMax, spoolBufferBytes) {
		return nil
	}
	if s.file == nil {
		file, err := os.CreateTemp("", "kahuna-import-")
		if err != nil {
			return &StorageError{err}
		}
		s.file = file
		if err := os.Remove(file.Name()); err != nil {
			return &StorageError{err}
		}
	}
	if _, err := s.file.Write(s.memory); err != nil {
		return &StorageError{err}
	}
	s.memory = s.memory[:0]
	return nil
}

// readFrom returns the bytes from an offset on.
func (s *spool) readFrom(offset int64) *bufio.Reader {
	inFile := s.size - int64(len(s.memory))
	var r io.Reader = bytes.NewReader(s.memory[max(offset-inFile, 0):])
	if offset < inFile {
		r = io.MultiReader(io.NewSectionReader(s.file, offset, inFile-offset), r)
	}
	return bufio.NewReader(r)
}

func (s *spool) close() {
	if s.file != nil {
		s.file.Close()
	}
	s.file, s.memory = nil, nil
}
