// Package inject makes chosen system calls of a child process fail, or its syncs slow.
//
// The child is the test binary itself, which installs a seccomp filter and then executes the program
// under test. The kernel reports each file system call of that program to the parent, which lets it
// run or fails it. Unlike with strace, which counts calls per thread and cannot relate msync to a
// file, a test can therefore fail exactly one call on one file. No privileges are needed.
package inject

import (
	"errors"
	"syscall"
)

// ErrUnsupported means that the system cannot report system calls to another process.
var ErrUnsupported = errors.New("fault injection needs seccomp notifications on Linux 5.8 or later, on amd64")

// Call is a system call on a file, which has not run yet.
type Call struct {
	Name string
	// Path is absolute. For a rename or link it is the new name.
	Path string
}

// Decider returns the error with which a call fails, or 0 to let it run. It receives one call at a
// time, and the program waits for it.
type Decider func(Call) syscall.Errno

// Command says how to start a program under an injector. The program's arguments follow Binary.
type Command struct {
	Binary string
	Env    []string // additional environment variables
}
