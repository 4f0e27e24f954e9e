package netns

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"time"

	"golang.org/x/sys/unix"
)

// slowLink makes what a node sends to the others late: their addresses lead to a device of this process, which sends on what comes out of
// it, in order, after a while. So it needs nothing of the kernel that some lack, as netem.
type slowLink struct {
	device *os.File
	out    int // a socket that sends whole packets
}

const (
	slowDevice  = "slow0"
	packetBytes = 1500
	waitingMax  = 4096 // packets on their way; more are lost, as on any link
)

type packet struct {
	due  time.Time
	data []byte
}

// Slow makes what a node sends to others come between least and twice as many milliseconds later. The error wraps ErrNone where there are
// no such devices.
func (n *Net) Slow(i, milli int) error {
	n.Widen(i)
	var link *slowLink
	err := inside(n.Space(i), func() (err error) { link, err = openSlow(); return err })
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNone, err)
	}
	n.slow[i] = link
	least := time.Duration(milli) * time.Millisecond
	waiting := make(chan packet, waitingMax)
	go link.take(waiting, least)
	go link.give(waiting)
	// An answer comes by another device than the one to which its sender's address leads here.
	script := "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$f; done; ip link set " + slowDevice + " up mtu " + fmt.Sprint(packetBytes)
	for to := range n.nodes {
		if to != i {
			script += fmt.Sprintf("; ip route add %s/32 dev %s src %s", n.IP(to), slowDevice, n.IP(i))
		}
	}
	if err := run(nil, "ip", "netns", "exec", n.Space(i), "sh", "-ec", script); err != nil {
		n.hurry(i)
		return err
	}
	return nil
}

// hurry ends Slow. What is on its way comes late.
func (n *Net) hurry(i int) {
	if link := n.slow[i]; link != nil {
		n.slow[i] = nil
		_ = link.device.Close() // the device goes, and the ways that lead to it
	}
}

// inside runs a function in a namespace: what it opens belongs there.
func inside(space string, fn func() error) error {
	done := make(chan error)
	go func() {
		runtime.LockOSThread()
		home, err := unix.Open("/proc/thread-self/ns/net", unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			done <- err
			return
		}
		defer unix.Close(home)
		err = enter("/run/netns/"+space, fn)
		if back := unix.Setns(home, unix.CLONE_NEWNET); back != nil {
			done <- back
			return // a thread that stays there is never used again
		}
		runtime.UnlockOSThread()
		done <- err
	}()
	return <-done
}

func enter(space string, fn func() error) error {
	ns, err := unix.Open(space, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer unix.Close(ns)
	if err := unix.Setns(ns, unix.CLONE_NEWNET); err != nil {
		return err
	}
	return fn()
}

// openSlow opens the device and the socket.
func openSlow() (*slowLink, error) {
	device, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	request, err := unix.NewIfreq(slowDevice)
	if err != nil {
		return nil, errors.Join(err, unix.Close(device))
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(device, unix.TUNSETIFF, request); err != nil {
		return nil, errors.Join(err, unix.Close(device))
	}
	out, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err == nil {
		err = unix.BindToDevice(out, "eth0")
	}
	if err != nil {
		return nil, errors.Join(err, unix.Close(device))
	}
	return &slowLink{os.NewFile(uintptr(device), slowDevice), out}, nil
}

// take takes what the node sends, until the device is closed.
func (l *slowLink) take(waiting chan<- packet, least time.Duration) {
	defer close(waiting)
	for {
		data := make([]byte, packetBytes)
		size, err := l.device.Read(data)
		if err != nil {
			return
		}
		select {
		case waiting <- packet{time.Now().Add(least + rand.N(least)), data[:size]}:
		default:
		}
	}
}

// give sends on what was taken, when it is due.
func (l *slowLink) give(waiting <-chan packet) {
	defer unix.Close(l.out)
	for p := range waiting {
		<-time.After(time.Until(p.due))
		if p.data[0]>>4 == 4 {
			to := &unix.SockaddrInet4{Addr: [4]byte(p.data[16:20])}
			_ = unix.Sendto(l.out, p.data, 0, to) // an error: the packet is lost
		}
	}
}
