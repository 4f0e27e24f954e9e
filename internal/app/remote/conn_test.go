package remote

import (
	"bufio"
	"context"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
	"kahuna/internal/redis/resp"
)

// recorder is a set of servers that log their connections and commands. Server a refuses BUSY with TRYAGAIN, and all refuse BAD.
type recorder struct {
	mu  sync.Mutex
	log []string
}

func (r *recorder) add(event string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.log = append(r.log, event)
}

func (r *recorder) dial(_ context.Context, _, addr string) (net.Conn, error) {
	near, far := net.Pipe()
	r.add(addr)
	go func() {
		for in := bufio.NewReader(far); ; {
			command, err := resp.ReadReply(in)
			if err != nil {
				return
			}
			name, reply := command.Parts[0].Text, "+OK"
			r.add(name)
			if name == "BAD" {
				reply = "-ERR bad"
			} else if name == "BUSY" && addr == "a:1" {
				reply = "-TRYAGAIN busy"
			}
			far.Write([]byte(reply + "\r\n"))
		}
	}()
	return near, nil
}

func TestConnections(t *testing.T) {
	for _, x := range []struct{ name, requests, want string }{
		{"one HELLO for a connection", "GET GET", "a:1 HELLO GET GET"},
		{"a retry moves to the next server", "GET BUSY GET", "a:1 HELLO GET BUSY b:1 HELLO BUSY GET"},
		{"an error ends an open transaction", "BEGIN BAD GET", "a:1 HELLO BEGIN BAD a:1 HELLO GET"},
		{"Try may change the protocol", "GET try GET", "a:1 HELLO GET HELLO GET"},
	} {
		t.Run(x.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var servers recorder
				c := New(Server{client.Options{Addrs: []string{"a:1", "b:1"}, Dial: servers.dial}, time.Minute})
				defer c.Close()
				for request := range strings.FieldsSeq(x.requests) {
					if request == "try" {
						c.Try(t.Context(), time.Second, client.Policy{}, func(context.Context) error { return nil })
					} else if _, err := c.Do(t.Context(), request); (err != nil) != (request == "BAD") {
						t.Errorf("%s returned %v", request, err)
					}
				}
				if got := strings.Join(servers.log, " "); got != x.want {
					t.Errorf("got %s, want %s", got, x.want)
				}
			})
		})
	}
}
