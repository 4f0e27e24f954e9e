package server

import (
	"context"
	"net"
	"strings"
	"testing"
	"time"

	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

// socketServer serves basic and these commands:
//
//	KILL     closes its own connection
//	HANG     waits for the end of the connection
//	BLOCK    suspends until the test resumes it
type socketServer struct {
	*running
	handler *funcHandler
	dial    func() *client
	hanging chan ConnInfo
	blocked chan func()
}

func startSocketServer(t *testing.T, cfg Config) *socketServer {
	b := &socketServer{hanging: make(chan ConnInfo, 1), blocked: make(chan func(), 1)}
	b.handler = &funcHandler{serve: func(s *funcSession, ctx context.Context, cmds []Command, w *resp.Writer) bool {
		switch string(cmds[0].Args[0]) {
		case "KILL":
			s.info.Kill()
		case "HANG":
			b.hanging <- s.info
			<-ctx.Done()
		case "BLOCK":
			s.resume = func(_ context.Context, w *resp.Writer) bool { w.SimpleString("RESUMED"); return true }
			b.blocked <- s.info.Suspend(func(error) {})
		default:
			return basic(s, ctx, cmds, w)
		}
		return true
	}}
	b.running, b.dial = startTCP(t, cfg, b.handler)
	return b
}

// connect returns a connection that has been served once, and so holds no buffer.
func (b *socketServer) connect(t *testing.T) *client {
	t.Helper()
	c := b.dial()
	c.send(t, "PING\r\n")
	c.expect(t, "+PONG\r\n")
	return c
}

func TestSocketServesEveryShapeOfInput(t *testing.T) {
	b := startSocketServer(t, Config{})
	long := strings.Repeat("x", 3*inputBytesMin)
	in, out := pipeline(2000)
	for name, c := range map[string]struct {
		parts []string
		want  string
	}{
		"a command in pieces":       {[]string{"*2\r\n$4\r\nEC", "HO\r\n$2\r\nh", "i\r\n"}, "$2\r\nhi\r\n"},
		"a command and a half":      {[]string{"PING\r\nPI", "NG\r\n"}, "+PONG\r\n+PONG\r\n"},
		"an empty line":             {[]string{"\r\n", "PING\r\n"}, "+PONG\r\n"},
		"more than a page":          {[]string{"ECHO " + long + "\r\n"}, "$12288\r\n" + long + "\r\n"},
		"exactly a page":            {[]string{"PING" + strings.Repeat(" ", inputBytesMin-6) + "\r\nPING\r\n"}, "+PONG\r\n+PONG\r\n"},
		"a pipeline":                {[]string{in}, out},
		"commands that do not wait": {strings.SplitAfter(strings.Repeat("PING\r\n", 500), "\n"), strings.Repeat("+PONG\r\n", 500)},
	} {
		t.Run(name, func(t *testing.T) {
			client := b.connect(t)
			for _, part := range c.parts {
				client.send(t, part)
			}
			client.send(t, "ECHO end\r\n")
			client.expect(t, c.want+"$3\r\nend\r\n")
		})
	}
}

func TestSocketEnds(t *testing.T) {
	b := startSocketServer(t, Config{})
	for name, end := range map[string]func(t *testing.T, c *client){
		"half-close with the last command": func(t *testing.T, c *client) {
			c.send(t, "PING\r\n")
			c.Conn.(*net.TCPConn).CloseWrite()
			c.expect(t, "+PONG\r\n")
		},
		"QUIT": func(t *testing.T, c *client) {
			c.send(t, "QUIT\r\n")
			c.expect(t, "+OK\r\n")
		},
		"protocol error": func(t *testing.T, c *client) {
			c.send(t, "PING\r\n*1\r\n!\r\n")
			c.expect(t, "+PONG\r\n-ERR Protocol error: expected '$', got '!'\r\n")
		},
		"killed by itself": func(t *testing.T, c *client) { c.send(t, "KILL\r\n") },
		"killed during a command": func(t *testing.T, c *client) {
			c.send(t, "HANG\r\n")
			(<-b.hanging).Kill()
		},
	} {
		t.Run(name, func(t *testing.T) {
			for range 3 {
				c := b.connect(t)
				end(t, c)
				c.expectClosed(t)
				c.Close()
			}
		})
	}
}

func TestSocketBlocksAndResumes(t *testing.T) {
	b := startSocketServer(t, Config{})
	c := b.connect(t)
	for range 32 {
		c.send(t, "BLOCK\r\n")
		(<-b.blocked)()
		c.expect(t, "+RESUMED\r\n")
	}
}

func TestSocketTimesOut(t *testing.T) {
	longtest.SkipIfShort(t)
	b := startSocketServer(t, Config{IdleTimeout: time.Second})
	b.dial().expectClosed(t)
	if n := b.Stats().TimedOut; n != 1 {
		t.Errorf("%d connections timed out", n)
	}
}
