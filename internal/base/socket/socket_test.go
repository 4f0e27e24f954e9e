package socket

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"syscall"
	"testing"
	"time"
)

func pair(t *testing.T) (*Conn, *Conn) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	dialed, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })
	accepted, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return Wrap(dialed).(*Conn), Wrap(accepted).(*Conn)
}

func TestTryWriteStopsWhereWriteWaits(t *testing.T) {
	a, b := pair(t)
	data := make([]byte, 48<<20) // more than the kernel buffers
	rand.NewChaCha8([32]byte{}).Read(data)
	n, err := a.TryWrite(data)
	if err != nil || n == 0 || n == len(data) {
		t.Fatalf("TryWrite wrote %d of %d bytes: %v", n, len(data), err)
	}
	written := make(chan error, 1)
	go func() {
		_, err := a.Write(data[n:])
		written <- errors.Join(err, a.Close())
	}()
	got, err := io.ReadAll(b)
	if err := errors.Join(err, <-written); err != nil || !bytes.Equal(got, data) {
		t.Errorf("read %d of %d bytes: %v", len(got), len(data), err)
	}
}

func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	a, b := pair(t)
	buf := make([]byte, 1)
	expect := func(op string, err, want error) {
		t.Helper()
		if e, ok := err.(*net.OpError); !ok || e.Op != op || !errors.Is(err, want) {
			t.Errorf("got %v, want a %s error that is %v", err, op, want)
		}
	}
	a.SetReadDeadline(time.Unix(1, 0))
	_, err := a.Read(buf)
	expect("read", err, os.ErrDeadlineExceeded)

	a.SetReadDeadline(time.Time{})
	b.Conn.(*net.TCPConn).SetLinger(0)
	b.Close()
	_, err = a.Read(buf)
	expect("read", err, syscall.ECONNRESET)
	_, err = a.Write(buf)
	expect("write", err, syscall.EPIPE)
	_, err = b.Write(buf)
	expect("write", err, net.ErrClosed)
}

func TestWrapKeepsOtherConnections(t *testing.T) {
	a, b := net.Pipe()
	defer b.Close()
	if Wrap(a) != a {
		t.Error("a pipe was wrapped")
	}
}
