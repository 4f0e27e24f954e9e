package demo

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestPortsFileWithoutNodesIsRefused(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, portsName), []byte("[]"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := Run(t.Context(), Options{Dir: dir}); !errors.Is(err, ErrOptions) {
		t.Errorf("Run returned %v, want ErrOptions", err)
	}
}

// reservePort returns a port on which the test can listen, and which the kernel gives to nobody else.
func reservePort(t *testing.T) int {
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { syscall.Close(fd) })
	bindErr := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}})
	bound, err := syscall.Getsockname(fd)
	if err := errors.Join(bindErr, err, syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1)); err != nil {
		t.Fatal(err)
	}
	return bound.(*syscall.SockaddrInet4).Port
}

// The first node takes the preferred ports, unless any of them is in use.
func TestPreferredPorts(t *testing.T) {
	var want nodePorts
	var preferred []string
	for i := range want {
		want[i] = reservePort(t)
		preferred = append(preferred, want.address(i))
	}
	choose := func() []nodePorts {
		all, err := (&cluster{o: Options{Preferred: preferred}, dir: t.TempDir()}).ports()
		if err != nil {
			t.Fatal(err)
		}
		return all
	}
	if got := choose(); got[0] != want || got[1][0] == 0 {
		t.Errorf("got the ports %v, want %v first", got, want)
	}
	l, err := net.Listen("tcp", preferred[3])
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if got := choose(); got[0][3] == want[3] || got[0][3] == 0 {
		t.Errorf("got the ports %v, although %d is in use", got, want[3])
	}
}

func TestSentinelPortsFollowTheOthers(t *testing.T) {
	port := reservePort(t)
	c := &cluster{o: Options{Port: port - portsOfNode}, nodes: []*node{{}}}
	if err := c.chooseSentinelPorts(); err != nil || c.nodes[0].sentinel != loopback(port) {
		t.Fatalf("got %q, %v; want port %d", c.nodes[0].sentinel, err, port)
	}
	l, err := net.Listen("tcp", loopback(port))
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	c.nodes = []*node{{}}
	if err := c.chooseSentinelPorts(); !errors.Is(err, ErrOptions) {
		t.Errorf("a port in use gave %v, want ErrOptions", err)
	}
}
