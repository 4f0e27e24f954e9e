package client

import (
	"bufio"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/internal/cluster/pace"
)

// roundTrips returns a server that records the commands of each round trip, and refuses CLIENT.
func roundTrips(seen *[]string) func(net.Conn) {
	return func(c net.Conn) {
		var commands []string
		var replies string
		in := bufio.NewReader(c)
		for args, err := request(in); err == nil; args, err = request(in) {
			commands = append(commands, strings.Join(args, " "))
			if args[0] == "CLIENT" {
				replies += "-NOPERM no\r\n"
			} else {
				replies += "+" + args[0] + "\r\n"
			}
			if in.Buffered() == 0 {
				*seen = append(*seen, strings.Join(commands, ", "))
				io.WriteString(c, replies)
				commands, replies = nil, ""
			}
		}
	}
}

func TestPoolNamesItselfWithoutARoundTrip(t *testing.T) {
	for handshake, change := range map[string]func(*Options){
		"PING, CLIENT SETINFO LIB-NAME kahuna-go, HELLO 2 SETNAME job@" + hostName() + " REPLYTIME": func(o *Options) { o.Program = "job" },
		"AUTH secret, CLIENT SETINFO LIB-NAME kahuna-go, HELLO 2 SETNAME web REPLYTIME":             func(o *Options) { o.Password, o.Label = "secret", "web" },
		"SELECT 2, CLIENT SETINFO LIB-NAME other, HELLO 2 SETNAME caf__1 REPLYTIME":                 func(o *Options) { o.DB, o.LibraryName, o.Label = 2, "other", "café 1" },
	} {
		synctest.Test(t, func(t *testing.T) {
			var joined sync.WaitGroup
			var seen []string
			o := network{"a": roundTrips(&seen)}.options(&joined, "a")
			change(&o)
			p := NewPool(o)
			for range 2 {
				if r, err := p.Do(t.Context(), "INCR", "n"); r.Text != "INCR" || err != nil {
					t.Errorf("got the reply %q, %v; want that of INCR", r.Text, err)
				}
				time.Sleep(idleTrusted)
			}
			p.Close()
			joined.Wait()
			if want := []string{handshake, "INCR n", "PING", "INCR n"}; !slices.Equal(seen, want) {
				t.Errorf("the round trips are %q, want %q", seen, want)
			}
		})
	}
}

func TestClientSendsNoName(t *testing.T) {
	var seen []string
	named := func(o *Options) { o.Password, o.LibraryName = "secret", "other" }
	with(t, network{"a": roundTrips(&seen)}, []string{"a"}, named, func(t *testing.T, c *Client) { c.Do(t.Context(), "INFO") })
	if want := []string{"AUTH secret", "INFO"}; !slices.Equal(seen, want) {
		t.Errorf("the round trips are %q, want %q", seen, want)
	}
}

// The server sends one error and closes the connection, so the name gets no reply.
func TestRejectedConnectionKeepsItsError(t *testing.T) {
	for _, password := range []string{"", "secret"} {
		synctest.Test(t, func(t *testing.T) {
			var joined sync.WaitGroup
			defer joined.Wait()
			o := network{"a": answers("-" + tooManyClients + "\r\n")}.options(&joined, "a")
			o.Password = password
			p := NewPool(o)
			defer p.Close()
			if _, err := p.Do(seconds(t, 5), "INCR", "n"); !Unchanged(err) || !serverErrorHas(err, tooManyClients) {
				t.Errorf("with the password %q, the error is %v", password, err)
			}
		})
	}
}

func TestWriteOutlastsTheLongestGrace(t *testing.T) {
	const writerWaitDefault = time.Second
	for _, name := range []string{"KSET", "KDEL", "INCR"} {
		bubble(t, func(t *testing.T, f *fake) {
			f.before = func(call string) string {
				if !strings.HasPrefix(call, name) {
					return "+OK\r\n"
				}
				f.mu.Unlock()
				defer f.mu.Lock()
				time.Sleep(writerWaitDefault + pace.CommitMax + pace.WriteMax)
				return ":1\r\n"
			}
			p := NewPool(f.options())
			defer p.Close()
			var err error
			switch name {
			case "KSET":
				_, err = p.Set(t.Context(), "k", "v")
			case "KDEL":
				_, err = p.Delete(t.Context(), "k")
			default:
				_, err = p.Do(t.Context(), name, "k")
			}
			if sent := f.called(name); err != nil || len(sent) != 1 {
				t.Errorf("sent %q; error %v", sent, err)
			}
		})
	}
}
