package compat

import (
	"io"
	"net"
	"regexp"
	"sync"
	"sync/atomic"
	"testing"
)

// lossyName matches the names for which a proxy loses a reply.
var lossyName = regexp.MustCompile(`lose-reply:[\w-]+`)

// proxy is a load balancer that forwards each connection to the first target that accepts it. For
// each lossyName in a request, it closes the connection once in place of an integer reply.
type proxy struct {
	targets []string
	lost    sync.Map // the names whose reply was lost
}

// startProxy returns the address of a new proxy.
func startProxy(t *testing.T, targets ...string) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	p := &proxy{targets: targets}
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go p.serve(client)
		}
	}()
	return listener.Addr().String()
}

func (p *proxy) serve(client net.Conn) {
	defer client.Close()
	for _, target := range p.targets {
		if server, err := net.Dial("tcp", target); err == nil {
			p.forward(client, server)
			return
		}
	}
}

func (p *proxy) forward(client, server net.Conn) {
	var pending atomic.Value // the lossyName in the last request, or ""
	pending.Store("")
	go func() {
		defer server.Close()
		io.Copy(writerFunc(func(request []byte) (int, error) {
			pending.Store(string(lossyName.Find(request)))
			return server.Write(request)
		}), client)
	}()
	io.Copy(writerFunc(func(reply []byte) (int, error) {
		if name := pending.Load(); name != "" && reply[0] == ':' {
			if _, done := p.lost.LoadOrStore(name, true); !done {
				return 0, net.ErrClosed
			}
		}
		return client.Write(reply)
	}), server)
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }
