package netns

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// slowLink delays a node's packets to other nodes. It routes them to a TUN device of this process,
// which forwards them in order after a delay. Unlike netem, this needs no optional kernel module.
type slowLink struct {
	device *os.File
	out    int          // raw socket
	least  atomic.Int64 // the shortest delay, as a time.Duration
}

const (
	slowDevice  = "slow0"
	packetBytes = 1500
	waitingMax  = 4096 // packets in flight; further ones are dropped
)

type packet struct {
	due  time.Time
	data []byte
}

// SetDistance delays all packets between nodes as Slow does. Unshape does not undo it.
func (n *Net) SetDistance(milli int) error {
	n.distance = time.Duration(milli) * time.Millisecond
	for i := range n.nodes {
		if err := n.Slow(i, 0); err != nil {
			return err
		}
	}
	return nil
}

// Slow delays node i's packets to other nodes by a further milli to 2*milli milliseconds. The error
// wraps ErrNone if TUN devices are unavailable.
func (n *Net) Slow(i, milli int) error {
	n.Unshape(i)
	least := int64(n.distance + time.Duration(milli)*time.Millisecond)
	link := n.slow[i]
	if link != nil {
		link.least.Store(least)
		return nil
	}
	err := inside(n.Space(i), func() (err error) { link, err = openSlow(); return err })
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNone, err)
	}
	n.slow[i] = link
	link.least.Store(least)
	waiting := make(chan packet, waitingMax)
	go link.receive(waiting)
	go link.forward(waiting)
	// Replies arrive on a different device than the route to their sender, so rp_filter must be
	// off.
	script := "for f in /proc/sys/net/ipv4/conf/*/rp_filter; do echo 0 >$f; done; ip link set " + slowDevice + " up mtu " + fmt.Sprint(packetBytes)
	for to := range n.nodes {
		if to != i {
			script += fmt.Sprintf("; ip route add %s/32 dev %s src %s", n.IP(to), slowDevice, n.IP(i))
		}
	}
	if err := run(nil, "ip", "netns", "exec", n.Space(i), "sh", "-ec", script); err != nil {
		n.removeDelay(i)
		return err
	}
	return nil
}

// removeDelay removes all delay of a node. Packets in flight are still delayed.
func (n *Net) removeDelay(i int) {
	if link := n.slow[i]; link != nil {
		n.slow[i] = nil
		_ = link.device.Close() // removes the device and its routes
	}
}

// inside runs fn in a network namespace. Sockets and devices that fn opens belong to it.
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
			return // the thread stays locked, so the runtime discards it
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
	return &slowLink{device: os.NewFile(uintptr(device), slowDevice), out: out}, nil
}

// receive queues the node's packets until the device is closed.
func (l *slowLink) receive(waiting chan<- packet) {
	defer close(waiting)
	for {
		data := make([]byte, packetBytes)
		size, err := l.device.Read(data)
		if err != nil {
			return
		}
		least := time.Duration(l.least.Load())
		select {
		case waiting <- packet{time.Now().Add(least + rand.N(least)), data[:size]}:
		default:
		}
	}
}

// forward forwards each queued packet when it is due.
func (l *slowLink) forward(waiting <-chan packet) {
	defer unix.Close(l.out)
	for p := range waiting {
		<-time.After(time.Until(p.due))
		if p.data[0]>>4 == 4 {
			to := &unix.SockaddrInet4{Addr: [4]byte(p.data[16:20])}
			_ = unix.Sendto(l.out, p.data, 0, to) // an error is packet loss
		}
	}
}
