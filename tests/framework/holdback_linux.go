package framework

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// heldBytesMax is how many bytes a connection holds back before its receiver reads them after all.
const heldBytesMax = 2 << 20

// HoldBack keeps running node to from reading the connections that node from has opened to it. They stay
// open, and the kernel acknowledges their bytes. New connections are not affected.
func (c *Cluster) HoldBack(from, to int) error {
	// The kernel reports a socket as readable only once it has this many bytes, or has been closed.
	return c.eachPeerSocket(from, to, func(fd int) error {
		return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, heldBytesMax)
	})
}

// Deliver undoes HoldBack, and returns how many bytes were held back.
func (c *Cluster) Deliver(from, to int) (bytes int, err error) {
	err = c.eachPeerSocket(from, to, func(fd int) error {
		unread, err := unix.IoctlGetInt(fd, unix.SIOCINQ)
		bytes += unread
		return errors.Join(err, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1))
	})
	return bytes, err
}

// eachPeerSocket calls f with a duplicate of each socket that node to has accepted from node from.
func (c *Cluster) eachPeerSocket(from, to int, f func(fd int) error) error {
	process, err := unix.PidfdOpen(c.PID(to), 0)
	if err != nil {
		return fmt.Errorf("opening the process of node %d: %w", to, err)
	}
	defer unix.Close(process)
	files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", c.PID(to)))
	for _, file := range files {
		number, _ := strconv.Atoi(file.Name()) // All names are numbers.
		fd, failed := unix.PidfdGetfd(process, number, 0)
		if failed == unix.EBADF { // The node has closed it.
			continue
		}
		if failed != nil {
			return fmt.Errorf("duplicating file %d of node %d: %w", number, to, failed)
		}
		if address(unix.Getsockname(fd)).Port() == PeerPort && address(unix.Getpeername(fd)).Addr().String() == c.Net.IP(from) {
			err = errors.Join(err, f(fd))
		}
		unix.Close(fd)
	}
	return err
}

// address converts the address of a socket. It returns the zero value for anything but IPv4.
func address(a unix.Sockaddr, _ error) netip.AddrPort {
	if a, ok := a.(*unix.SockaddrInet4); ok {
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	}
	return netip.AddrPort{}
}
