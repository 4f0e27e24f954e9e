package badgerx

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"syscall"
)

// DamagedError reports that a file's content differs from what was written.
type DamagedError struct {
	File   string // base name; empty if unknown
	Offset int64  // position in File, if known
	Reason string
}

func (e *DamagedError) Error() string {
	if e.File == "" {
		return "storage: damaged: " + e.Reason
	}
	return fmt.Sprintf("storage: damaged: %s at byte %d: %s", e.File, e.Offset, e.Reason)
}

// PanicError converts a recovered panic, which is how Badger reacts to some damage, to an error.
func PanicError(file string, r any) error {
	text := strings.TrimSpace(fmt.Sprint(r))
	if i := strings.IndexByte(text, '\n'); i > 0 {
		text = text[:i]
	}
	return readError(file, errors.New("Badger cannot read the data ("+text+")"))
}

// Recover, when deferred, sets *err to the PanicError of a panic.
func Recover(file string, err *error) {
	if r := recover(); r != nil {
		*err = PanicError(file, r)
	}
}

// systemErrors are the errors of system calls that say nothing about the content of a file.
var systemErrors = []syscall.Errno{
	syscall.EACCES, syscall.EPERM, syscall.EROFS, syscall.EMFILE, syscall.ENFILE, syscall.ENOMEM, syscall.EAGAIN,
	syscall.EINTR, syscall.ENOSPC, syscall.EDQUOT, syscall.EIO, syscall.ESTALE, syscall.ENODEV, syscall.ETIMEDOUT,
	syscall.ENOTCONN,
}

// readError returns a *DamagedError for a file that could not be read, unless the operating system
// is the cause. It compares texts because Badger does not wrap errors.
func readError(file string, err error) error {
	for _, errno := range systemErrors {
		if strings.Contains(err.Error(), errno.Error()) {
			return fmt.Errorf("storage: cannot read %s: %w (%v)", cmp.Or(file, "the store"), errno, err)
		}
	}
	return &DamagedError{File: file, Reason: err.Error()}
}
