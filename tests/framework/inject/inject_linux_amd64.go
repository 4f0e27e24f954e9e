package inject

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// notification is the kernel's struct seccomp_notif.
type notification struct {
	id     uint64
	thread uint32
	_      uint32
	number int32
	_      uint32
	_      uint64
	args   [6]uint64
}

// response is the kernel's struct seccomp_notif_resp.
type response struct {
	id    uint64
	_     int64
	errno int32
	flags uint32
}

// Prepare returns a command that runs the program once, and passes its calls to decide. The caller
// must start the command.
func Prepare(program string, decide Decider) (Command, error) {
	return prepare(program, func(listener int) { serve(listener, decide) })
}

// DelaySyncs returns a command that runs the program once. Each sync of the program waits until it is as
// old as delay, which may change meanwhile. The caller must start the command.
func DelaySyncs(program string, delay func() time.Duration) (Command, error) {
	cmd, err := prepare(program, func(listener int) { serveSyncs(listener, delay) })
	cmd.Env = append(cmd.Env, syncsVariable+"=1")
	return cmd, err
}

func prepare(program string, serve func(listener int)) (Command, error) {
	actions, _ := os.ReadFile("/proc/sys/kernel/seccomp/actions_avail")
	if !bytes.Contains(actions, []byte("user_notif")) {
		return Command{}, ErrUnsupported
	}
	self, err := os.Executable()
	if err != nil {
		return Command{}, err
	}
	name := "@kahuna-inject-" + rand.Text()
	socket, err := net.ListenUnix("unix", &net.UnixAddr{Name: name})
	if err != nil {
		return Command{}, err
	}
	go func() {
		// Without a listener the child's calls fail, so its own exit reports the error.
		if listener, err := receiveListener(socket); err == nil {
			serve(listener)
		}
	}()
	return Command{Binary: self, Env: []string{programVariable + "=" + program, socketVariable + "=" + name}}, nil
}

// receiveListener returns the descriptor that the child sends.
func receiveListener(socket *net.UnixListener) (int, error) {
	defer socket.Close()
	conn, err := socket.AcceptUnix()
	if err != nil {
		return 0, err
	}
	defer conn.Close()
	control := make([]byte, unix.CmsgSpace(4))
	if _, _, _, _, err := conn.ReadMsgUnix(make([]byte, 1), control); err != nil {
		return 0, err
	}
	messages, err := unix.ParseSocketControlMessage(control)
	if err != nil {
		return 0, err
	}
	descriptors, err := unix.ParseUnixRights(&messages[0])
	if err != nil {
		return 0, err
	}
	return descriptors[0], nil
}

// serve answers notifications until the child has exited.
func serve(listener int, decide Decider) {
	defer unix.Close(listener)
	// A signal makes a thread abandon its call and repeat it. undelivered keeps the error meanwhile.
	undelivered := map[Call]unix.Errno{}
	for await(listener) {
		var n notification
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) != 0 {
			continue
		}
		call := Call{Name: calls[n.number].name, Path: n.path()}
		errno := undelivered[call]
		if errno == 0 && filepath.IsAbs(call.Path) {
			errno = decide(call)
		}
		r := response{id: n.id, errno: -int32(errno)}
		if errno == 0 {
			r.flags = unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE
		}
		delete(undelivered, call)
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&r)) != 0 {
			undelivered[call] = errno
		}
	}
}

// serveSyncs delays the syncs independently of each other, until the child has exited.
func serveSyncs(listener int, delay func() time.Duration) {
	const step = 5 * time.Millisecond
	defer unix.Close(listener)
	var delayed sync.WaitGroup
	defer delayed.Wait()
	for await(listener) {
		var n notification
		if ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_RECV, unsafe.Pointer(&n)) != 0 {
			continue
		}
		delayed.Go(func() {
			for began := time.Now(); time.Since(began) < delay(); {
				time.Sleep(step)
			}
			// The response fails if the child has exited, or repeats the call after a signal.
			ioctl(listener, unix.SECCOMP_IOCTL_NOTIF_SEND, unsafe.Pointer(&response{id: n.id, flags: unix.SECCOMP_USER_NOTIF_FLAG_CONTINUE}))
		})
	}
}

// await waits for a notification. It returns false when the child has exited.
func await(listener int) bool {
	for {
		poll := []unix.PollFd{{Fd: int32(listener), Events: unix.POLLIN}}
		_, err := unix.Poll(poll, -1)
		// The kernel reports POLLERR if a signal interrupts it.
		if err != unix.EINTR && poll[0].Revents != unix.POLLERR {
			return poll[0].Revents&unix.POLLIN != 0
		}
	}
}

func ioctl(fd int, request uintptr, arg unsafe.Pointer) unix.Errno {
	for {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), request, uintptr(arg))
		if errno != unix.EINTR {
			return errno
		}
	}
}

// path returns the file that a call names. The result is not an absolute path if there is none.
func (n *notification) path() string {
	call, proc := calls[n.number], fmt.Sprintf("/proc/%d/", n.thread)
	arg := n.args[call.arg]
	var path string
	switch call.operand {
	case descriptor:
		path, _ = os.Readlink(fmt.Sprintf("%sfd/%d", proc, int32(arg)))
	case mapping:
		page := uint64(os.Getpagesize())
		end := (arg + n.args[call.arg+1] + page - 1) / page * page
		path, _ = os.Readlink(fmt.Sprintf("%smap_files/%x-%x", proc, arg, end))
	case pathName:
		path = readString(proc+"mem", int64(arg))
	}
	return path
}

// readString returns the C string at an offset of a file, or "" if it cannot be read.
func readString(file string, offset int64) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	b := make([]byte, unix.PathMax)
	n, _ := f.ReadAt(b, offset) // The read fails at the end of a mapping.
	text, _, _ := bytes.Cut(b[:n], []byte{0})
	return string(text)
}
