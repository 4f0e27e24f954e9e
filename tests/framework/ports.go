package framework

import (
	"fmt"
	"runtime"
	"syscall"
)

// FreeAddrs returns n distinct loopback addresses for servers that set SO_REUSEADDR, as Go and Redis do.
//
// On Linux, each port keeps a socket that is bound but does not listen, until this process exits. The
// kernel then assigns the port to no other socket while its server is down. Other systems do not let
// the server share the port, so another process can take it there.
func FreeAddrs(n int) (addrs []string, err error) {
	for range n {
		fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
		if err != nil {
			return nil, err
		}
		syscall.CloseOnExec(fd)
		if runtime.GOOS != "linux" {
			defer syscall.Close(fd)
		}
		if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
			return nil, err
		}
		if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
			return nil, err
		}
		bound, err := syscall.Getsockname(fd)
		if err != nil {
			return nil, err
		}
		addrs = append(addrs, fmt.Sprint("127.0.0.1:", bound.(*syscall.SockaddrInet4).Port))
	}
	return addrs, nil
}
