//go:build linux

package netns

import (
	"errors"
	"io"
	"net"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
)

// A slow node's packets arrive late. Other nodes are unaffected, and the delay can be removed. A
// distance remains.
func TestSlow(t *testing.T) {
	longtest.SkipUnlessFull(t)
	n, err := New(2)
	if err != nil {
		t.Fatal(err)
	}
	defer n.Close()
	if err := n.Slow(0, 200); errors.Is(err, ErrNone) {
		t.Skip(err)
	} else if err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	talk(t, n)
	// connecting and sending take at least two packets from node 0
	if took := time.Since(began); took < 400*time.Millisecond {
		t.Errorf("node 0 was heard after %v", took)
	}
	n.Unshape(0)
	talk(t, n)
	if err := n.SetDistance(100); err != nil {
		t.Fatal(err)
	}
	n.Unshape(0)
	began = time.Now()
	if talk(t, n); time.Since(began) < 300*time.Millisecond {
		t.Errorf("three packets between distant nodes took %v", time.Since(began))
	}
}

// talk sends a line from node 0 to node 1.
func talk(t *testing.T, n *Net) {
	t.Helper()
	var conn net.Conn
	var at net.Listener
	if err := inside(n.Space(1), func() (err error) { at, err = net.Listen("tcp", n.IP(1)+":9"); return err }); err != nil {
		t.Fatal(err)
	}
	defer at.Close()
	if err := inside(n.Space(0), func() (err error) { conn, err = net.Dial("tcp", n.IP(1)+":9"); return err }); err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}
	heard, err := at.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer heard.Close()
	if _, err := io.ReadFull(heard, make([]byte, 5)); err != nil {
		t.Fatal(err)
	}
}
