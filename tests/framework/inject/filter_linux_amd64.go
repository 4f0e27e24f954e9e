package inject

import (
	"fmt"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// These environment variables turn the test binary into the child.
const (
	programVariable = "FAULT_INJECTION_PROGRAM"
	socketVariable  = "FAULT_INJECTION_SOCKET"
	syncsVariable   = "FAULT_INJECTION_SYNCS" // if it is set, the filter reports only syncs
)

// operand is the way in which a system call names its file.
type operand int

const (
	descriptor operand = iota
	pathName
	mapping // an address, followed by a length
)

// intercepted describes a system call that the filter reports.
type intercepted struct {
	name    string
	operand operand
	arg     int // index of the operand
}

// calls holds the file system calls that Go's standard library and Badger make, by number.
var calls = map[int32]intercepted{
	unix.SYS_OPENAT:     {"open", pathName, 1},
	unix.SYS_NEWFSTATAT: {"stat", pathName, 1},
	unix.SYS_MKDIRAT:    {"mkdir", pathName, 1},
	unix.SYS_UNLINKAT:   {"unlink", pathName, 1},
	unix.SYS_RENAMEAT:   {"rename", pathName, 3},
	unix.SYS_LINKAT:     {"link", pathName, 3},
	unix.SYS_TRUNCATE:   {"truncate", pathName, 0},
	unix.SYS_STATFS:     {"statfs", pathName, 0},
	unix.SYS_READ:       {"read", descriptor, 0},
	unix.SYS_PREAD64:    {"pread", descriptor, 0},
	unix.SYS_WRITE:      {"write", descriptor, 0},
	unix.SYS_PWRITE64:   {"pwrite", descriptor, 0},
	unix.SYS_LSEEK:      {"lseek", descriptor, 0},
	unix.SYS_FSTAT:      {"fstat", descriptor, 0},
	unix.SYS_GETDENTS64: {"getdents", descriptor, 0},
	unix.SYS_FSYNC:      {"fsync", descriptor, 0},
	unix.SYS_FDATASYNC:  {"fdatasync", descriptor, 0},
	unix.SYS_FTRUNCATE:  {"ftruncate", descriptor, 0},
	unix.SYS_FALLOCATE:  {"fallocate", descriptor, 0},
	unix.SYS_FLOCK:      {"flock", descriptor, 0},
	unix.SYS_CLOSE:      {"close", descriptor, 0},
	unix.SYS_MMAP:       {"mmap", descriptor, 4},
	unix.SYS_MSYNC:      {"msync", mapping, 0},
	unix.SYS_MREMAP:     {"mremap", mapping, 0},
	unix.SYS_MUNMAP:     {"munmap", mapping, 0},
}

// init runs the child. The runtime keeps it on the main thread, to which the filter applies.
func init() {
	if program := os.Getenv(programVariable); program != "" {
		fmt.Fprintln(os.Stderr, "cannot start", program, "with fault injection:", execFiltered(program))
		os.Exit(1)
	}
}

// execFiltered installs the filter, sends its listener to the parent, and executes the program.
func execFiltered(program string) error {
	socket, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	if err := unix.Connect(socket, &unix.SockaddrUnix{Name: os.Getenv(socketVariable)}); err != nil {
		return err
	}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	code := filter()
	// Nothing may allocate until the parent has the listener, because the runtime could call mmap.
	message, rights := []byte{0}, unix.UnixRights(0)
	listener, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_NEW_LISTENER,
		uintptr(unsafe.Pointer(&unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})))
	if errno != 0 {
		return errno
	}
	*(*int32)(unsafe.Pointer(&rights[unix.CmsgLen(0)])) = int32(listener)
	if err := unix.Sendmsg(socket, message, rights, nil, 0); err != nil {
		return err
	}
	return unix.Exec(program, append([]string{program}, os.Args[1:]...), os.Environ())
}

// filter returns a BPF program that reports the system calls in calls and allows all others.
func filter() []unix.SockFilter {
	code := []unix.SockFilter{{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}} // loads the call's number
	for number, call := range calls {
		if os.Getenv(syncsVariable) != "" && !strings.HasSuffix(call.name, "sync") {
			continue
		}
		code = append(code,
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(number), Jf: 1},
			unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_USER_NOTIF})
	}
	return append(code, unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW})
}
