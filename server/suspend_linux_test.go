package server

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime/pprof"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

// parking opens sessions that serve PARK, which blocks until the test resumes it, and the commands
// of basic.
type parking struct {
	resumes chan func()
	causes  chan error
}

func newParking() *parking { return &parking{make(chan func(), 1000), make(chan error, 1000)} }

func (p *parking) serve(s *funcSession, ctx context.Context, cmds []Command, w *resp.Writer) bool {
	for i, cmd := range cmds {
		if string(cmd.Args[0]) != "PARK" {
			if !basic(s, ctx, cmds[i:i+1], w) {
				return false
			}
			continue
		}
		rest := append([]Command(nil), cmds[i+1:]...)
		s.resume = func(ctx context.Context, w *resp.Writer) bool {
			w.SimpleString("RESUMED")
			return p.serve(s, ctx, rest, w)
		}
		p.resumes <- s.info.Suspend(func(cause error) { p.causes <- cause })
		return true
	}
	return true
}

// connectionsAtWork counts the goroutines of connections.
func connectionsAtWork() int {
	var b bytes.Buffer
	_ = pprof.Lookup("goroutine").WriteTo(&b, 2)
	return bytes.Count(b.Bytes(), []byte("server.(*conn).work("))
}

// Suspended sockets have no goroutines. After resuming, they serve the rest of their pipeline.
func TestSuspendedSocketsHaveNoGoroutine(t *testing.T) {
	const clients = 50
	p := newParking()
	r, dial := startTCP(t, Config{}, &funcHandler{serve: p.serve})
	var all []*client
	for range clients {
		c := dial()
		c.send(t, "PING\r\nPARK\r\nPING\r\n")
		c.expect(t, "+PONG\r\n")
		all = append(all, c)
	}
	for deadline := time.Now().Add(time.Minute); connectionsAtWork() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%d connections have a goroutine", connectionsAtWork())
		}
	}
	if held := r.Stats().InputBytes; held != 0 {
		t.Errorf("silent connections hold %d bytes of buffers", held)
	}
	for i, c := range all {
		c.send(t, fmt.Sprintf("*2\r\n$4\r\nECHO\r\n$3\r\n%03d\r\n", i))
	}
	for range clients {
		resume := <-p.resumes
		go resume()
		go resume()
	}
	for i, c := range all {
		c.expect(t, fmt.Sprintf("+RESUMED\r\n+PONG\r\n$3\r\n%03d\r\n", i))
	}
}

// A suspended command is interrupted by Kill, by Shutdown, and by a disconnect, even behind an
// unread pipeline.
func TestSuspendedSocketsEnd(t *testing.T) {
	longtest.SkipIfShort(t)
	p := newParking()
	infos := make(chan ConnInfo, 10)
	r, dial := startTCP(t, Config{}, &funcHandler{serve: p.serve, open: func(s *funcSession) { infos <- s.info }})
	gone := dial()
	gone.send(t, "PARK\r\n")
	resume := <-p.resumes
	in, _ := pipeline(5000)
	gone.send(t, in)
	gone.Close()
	if cause := <-p.causes; cause != ErrDisconnected {
		t.Errorf("the client went: %v", cause)
	}
	resume()
	<-infos
	gone = dial()
	gone.send(t, "PARK\r\n")
	resume = <-p.resumes
	in, _ = pipeline(15_000) // more than the receive buffer holds
	gone.send(t, in)
	gone.Close()
	select {
	case cause := <-p.causes:
		if cause != ErrDisconnected {
			t.Errorf("the client went behind a long pipeline: %v", cause)
		}
	case <-time.After(10 * time.Second):
		t.Error("a client that went behind a long pipeline is not noticed")
	}
	resume()
	<-infos
	killed := dial()
	killed.send(t, "PARK\r\n")
	resume = <-p.resumes
	(<-infos).Kill()
	if cause := <-p.causes; cause != ErrKilled {
		t.Errorf("the client was killed: %v", cause)
	}
	resume()
	killed.expectClosed(t)
	last := dial()
	last.send(t, "PARK\r\nPING\r\n")
	resume = <-p.resumes
	down := make(chan error, 1)
	go func() { down <- r.Shutdown(t.Context()) }()
	if cause := <-p.causes; cause != ErrClosed {
		t.Errorf("the server stops: %v", cause)
	}
	resume()
	last.expect(t, "+RESUMED\r\n+PONG\r\n")
	last.expectClosed(t)
	if err := <-down; err != nil {
		t.Error(err)
	}
}

// Without memory to read ahead, a disconnect is still noticed if the socket reports it.
func TestSuspendedSocketsEndWithoutMemory(t *testing.T) {
	p := newParking()
	r, dial := startTCP(t, Config{}, &funcHandler{serve: p.serve})
	r.input.used.Add(r.input.max / 2)
	defer r.input.used.Add(-r.input.max / 2)
	c := dial()
	c.send(t, "PARK\r\n")
	resume := <-p.resumes
	c.send(t, "PING\r\n")
	for deadline := time.Now().Add(time.Minute); connectionsAtWork() == 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	c.Close()
	if cause := <-p.causes; cause != ErrDisconnected {
		t.Errorf("%v", cause)
	}
	resume()
}

// Over TLS, input stays intact when reading ahead is interrupted in the middle of a record.
func TestSuspendedTLSResumes(t *testing.T) {
	p := newParking()
	inner, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	r := start(Config{}, &funcHandler{serve: p.serve}, tls.NewListener(inner, &tls.Config{Certificates: []tls.Certificate{testCertificate(t)}}))
	defer r.stop(t)
	conn, err := tls.Dial("tcp", inner.Addr().String(), &tls.Config{InsecureSkipVerify: true})
	if err != nil {
		t.Fatal(err)
	}
	c := newClient(conn)
	defer c.Close()
	in, out := pipeline(3000)
	for range 50 {
		c.send(t, "PARK\r\n")
		resume := <-p.resumes
		go c.Write([]byte(in))
		for r.Stats().InputBytes == 0 { // Wait until it is read.
			time.Sleep(10 * time.Microsecond)
		}
		resume()
		c.expect(t, "+RESUMED\r\n"+out)
	}
}

// Gone sees a half-close behind unread input while the session is running a command.
func TestGone(t *testing.T) {
	gones, release := make(chan func() bool), make(chan struct{})
	defer close(release)
	_, dial := startTCP(t, Config{}, &funcHandler{serve: func(s *funcSession, _ context.Context, _ []Command, _ *resp.Writer) bool {
		gones <- s.info.Gone
		<-release
		return false
	}})
	c := dial()
	c.send(t, "PING\r\n")
	gone := <-gones
	c.send(t, "PING\r\n")
	if gone() {
		t.Fatal("a connected client has gone")
	}
	if err := c.Conn.(*net.TCPConn).CloseWrite(); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(time.Minute); !gone(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatal("the half-close is not seen")
		}
	}
}
