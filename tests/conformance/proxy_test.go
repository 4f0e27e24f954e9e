package conformance

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"kahuna/internal/redis/resp"
	"kahuna/tests/framework/wire"
)

// command is a request that a proxy has received.
type command struct {
	args   []string // the first one is in upper case
	client net.Conn
}

// reject answers the command with an error.
func (c command) reject(text string) { io.WriteString(c.client, "-"+text+"\r\n") }

// proxy forwards connections to a server. Its filter decides which commands arrive there.
type proxy struct {
	addr string

	mu     sync.Mutex
	filter func(command) (forward bool) // called with mu held; nil forwards everything
}

func startProxy(t *testing.T, server string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	p := &proxy{addr: listener.Addr().String()}
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(conn, server)
		}
	}()
	return p
}

func (p *proxy) serve(client net.Conn, addr string) {
	defer client.Close()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	defer server.Close()
	go func() {
		io.Copy(client, server)
		client.Close()
	}()
	for in := bufio.NewReader(client); ; {
		array, err := resp.ReadReply(in)
		if err != nil {
			return
		}
		c := command{client: client}
		for _, arg := range array.Parts {
			c.args = append(c.args, arg.Text)
		}
		c.args[0] = strings.ToUpper(c.args[0])
		if p.forwards(c) {
			server.Write(wire.Encode(c.args...))
		}
	}
}

func (p *proxy) forwards(c command) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.filter == nil || p.filter(c)
}

// setFilter replaces the filter. The previous one is not running when it returns.
func (p *proxy) setFilter(filter func(command) (forward bool)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filter = filter
}

// intercept returns a channel that gets the next command with a name, instead of the server.
func (p *proxy) intercept(name string) <-chan command {
	caught := make(chan command, 1)
	p.setFilter(func(c command) bool {
		if c.args[0] != name {
			return true
		}
		p.filter = nil
		caught <- c
		return false
	})
	return caught
}
