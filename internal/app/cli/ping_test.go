package cli

import (
	"io"
	"net"
	"strings"
	"testing"

	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/nettest"
)

func TestPing(t *testing.T) {
	tests := map[string]struct {
		answer string // "-" means no reply on an open connection
		code   int
		says   string
	}{
		"alive":           {"+PONG\r\n", 0, "PONG\n"},
		"an error":        {"-LOADING not yet\r\n", exit.Unavailable, "LOADING not yet"},
		"another server":  {"HTTP/1.1 400 Bad Request\r\n", exit.Unavailable, "not valid RESP: \"HTTP/1.1 400"},
		"closes":          {"", exit.Unavailable, "the server ended the connection: EOF"},
		"silent":          {"-", exit.Unavailable, "i/o timeout"},
		"never ends line": {strings.Repeat("x", 1<<17), exit.Unavailable, "the reply is not valid RESP"},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			addr := answering(t, test.answer)
			timeout := testTimeout.String()
			if test.answer == "-" {
				timeout = "20ms"
			}
			code, out, log := command(nil, "ping", "--addr", addr, "--timeout", timeout)
			if code != test.code || !strings.Contains(out+log, test.says) {
				t.Errorf("exit %d, printed %q, logged %q", code, out, log)
			}
		})
	}
}

// answering starts a server that sends answer to one command, and returns its address.
func answering(t *testing.T, answer string) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		c, err := l.Accept()
		if err != nil {
			return
		}
		defer c.Close()
		io.ReadFull(c, make([]byte, len("*1\r\n$4\r\nPING\r\n")))
		if answer == "-" {
			io.Copy(io.Discard, c) // until the client disconnects
			return
		}
		io.WriteString(c, answer)
	}()
	t.Cleanup(func() { l.Close(); <-done })
	return l.Addr().String()
}

func TestPingFindsItsServer(t *testing.T) {
	addr := answering(t, "+PONG\r\n")
	_, port, _ := net.SplitHostPort(addr)
	env := []string{"KAHUNA_PARTITIONS=nonsense", "KAHUNA_LISTEN=0.0.0.0:" + port}
	if code, out, log := command(env, "ping"); code != 0 || out != "PONG\n" {
		t.Errorf("exit %d, printed %q, logged %q", code, out, log)
	}
	unused := nettest.RefusingAddr(t)
	if code, _, log := command(nil, "ping", "--addr", unused); code != exit.Unavailable || !strings.Contains(log, "refused") {
		t.Errorf("no server: exit %d, logged %q", code, log)
	}
	for addr, want := range map[string]string{":1": "127.0.0.1:1", "0.0.0.0:1": "127.0.0.1:1", "[::]:1": "[::1]:1", "h:1": "h:1"} {
		if got := reachable(addr); got != want {
			t.Errorf("%s is reached at %s, want %s", addr, got, want)
		}
	}
}
