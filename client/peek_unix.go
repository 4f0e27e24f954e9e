//go:build unix

package client

import (
	"crypto/tls"
	"net"
	"syscall"
)

// readable reports whether data, the end of the stream or an error has arrived on a socket. It does not block.
func readable(nc net.Conn) (arrived bool) {
	if secure, ok := nc.(*tls.Conn); ok {
		nc = secure.NetConn()
	}
	socket, ok := nc.(*net.TCPConn)
	if !ok {
		return false
	}
	raw, err := socket.SyscallConn()
	if err != nil {
		return true
	}
	err = raw.Control(func(fd uintptr) { // Unlike Read, it ignores the deadline of the last exchange.
		var b [1]byte
		_, _, err := syscall.Recvfrom(int(fd), b[:], syscall.MSG_PEEK|syscall.MSG_DONTWAIT) // Options.Dial may return a blocking socket.
		arrived = err != syscall.EAGAIN
	})
	return arrived || err != nil
}
