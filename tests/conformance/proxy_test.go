package conformance

import (
	"bufio"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kahuna/internal/redis/resp"
	"kahuna/tests/framework/wire"
)

// command is a request that a proxy has received.
type command struct {
	args   []string // the first one is in upper case
	client *link
}

// reject answers the command with an error.
func (c command) reject(text string) { io.WriteString(c.client, "-"+text+"\r\n") }

// link is a client's connection to a proxy.
type link struct {
	net.Conn
	silent     atomic.Bool  // nothing passes in either direction, not even the end of the connection
	replyDelay atomic.Int64 // a time.Duration
}

// proxy forwards connections to a server, like a load balancer. Its filter decides which commands
// arrive there.
type proxy struct {
	addr string

	mu     sync.Mutex
	server string                       // gets the new connections
	links  map[*link]net.Conn           // the open connections, and theirs to the server
	filter func(command) (forward bool) // called with mu held; nil forwards everything
}

func startProxy(t *testing.T, server string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p := &proxy{addr: listener.Addr().String(), server: server, links: map[*link]net.Conn{}}
	t.Cleanup(func() {
		listener.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		for _, server := range p.links {
			server.Close()
		}
	})
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(&link{Conn: conn})
		}
	}()
	return p
}

func (p *proxy) serve(client *link) {
	defer client.Close()
	p.mu.Lock()
	addr := p.server
	p.mu.Unlock()
	server, err := net.Dial("tcp", addr)
	if err != nil {
		return
	}
	p.mu.Lock()
	p.links[client] = server
	p.mu.Unlock()
	go client.deliverReplies(server)
	p.forwardCommands(client, server)
	if !client.silent.Load() {
		server.Close()
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.links, client)
	}
}

func (p *proxy) forwardCommands(client *link, server net.Conn) {
	out := bufio.NewWriter(server)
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
		if !client.silent.Load() && p.forwards(c) {
			out.Write(wire.Encode(c.args...))
		}
		if in.Buffered() == 0 { // a pipeline stays one
			out.Flush()
		}
	}
}

func (l *link) deliverReplies(server net.Conn) {
	for buffer := make([]byte, 32<<10); ; {
		n, err := server.Read(buffer)
		time.Sleep(time.Duration(l.replyDelay.Load()))
		if l.silent.Load() {
			return
		}
		l.Write(buffer[:n])
		if err != nil {
			l.Close()
			return
		}
	}
}

// forget makes the open connections silent.
func (p *proxy) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for l := range p.links {
		l.silent.Store(true)
	}
}

// redirect sends new connections to another server.
func (p *proxy) redirect(server string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.server = server
}

// connections returns the number of connections that the proxy has to servers.
func (p *proxy) connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.links)
}

// localAddrs returns the addresses that the servers see.
func (p *proxy) localAddrs() (addrs []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, server := range p.links {
		addrs = append(addrs, server.LocalAddr().String())
	}
	return addrs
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

// intercept returns a channel that gets the next command that begins with some words, instead of the server.
func (p *proxy) intercept(words string) <-chan command {
	caught := make(chan command, 1)
	p.setFilter(func(c command) bool {
		if !strings.HasPrefix(strings.Join(c.args, " ")+" ", words+" ") {
			return true
		}
		p.filter = nil
		caught <- c
		return false
	})
	return caught
}
