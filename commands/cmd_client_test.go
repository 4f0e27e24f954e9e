package commands

import (
	"strings"
	"testing"

	"kahuna/commands/command"
)

func TestClientReply(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.listener(1, 2)
	for _, step := range []struct{ lines, want string }{
		{"PING;CLIENT REPLY OFF;PING;SET a 1;NOPE;CLIENT ID", "+PONG\r\n"},
		{"GET a;GET", ""},
		{"SUBSCRIBE c;UNSUBSCRIBE c", "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n*3\r\n$11\r\nunsubscribe\r\n$1\r\nc\r\n:0\r\n"},
		{"MULTI;INCR a;EXEC;CLIENT REPLY ON;GET a", "+OK\r\n$1\r\n2\r\n"},
		{"CLIENT REPLY SKIP;PING;GET a", "$1\r\n2\r\n"},
		{"CLIENT REPLY SKIP", ""},
		{"NOPE;GET a;CLIENT REPLY NOPE", "$1\r\n2\r\n-ERR syntax error\r\n"},
		{"CLIENT REPLY SKIP;CLIENT REPLY SKIP;PING;GET a", "$1\r\n2\r\n"},
		{"CLIENT REPLY SKIP;SUBSCRIBE;GET a", "$1\r\n2\r\n"},
		{"CLIENT REPLY OFF;RESET;PING", "+RESET\r\n+PONG\r\n"},
	} {
		if got := c.send(lines(step.lines)...); got != step.want {
			t.Errorf("%s: %q, want %q", step.lines, got, step.want)
		}
	}
}

func TestClientKill(t *testing.T) {
	r := newFixture(command.Limits{})
	c := r.client(1, 2)
	for i, step := range []struct{ line, want string }{
		{"CLIENT KILL 10.0.0.1:99", "+OK\r\n"},
		{"CLIENT KILL ID 101", ":1\r\n"},
		{"CLIENT KILL ADDR 10.0.0.1:99 USER default LADDR nowhere", ":0\r\n"},
		{"CLIENT KILL TYPE normal", ":1\r\n"},
		{"CLIENT KILL TYPE pubsub", ":0\r\n"},
		{"CLIENT KILL USER nobody", "-ERR No such user 'nobody'\r\n"},
	} {
		killed := 0
		victim := r.Open(command.Conn{ID: int64(100 + i), Remote: "10.0.0.1:99", Kill: func() { killed++ }})
		got, listed := c.do(t, step.line), strings.Contains(c.do(t, "CLIENT LIST"), "10.0.0.1:99")
		if wanted := step.want == "+OK\r\n" || step.want == ":1\r\n"; got != step.want || (killed == 1) != wanted || listed == wanted {
			t.Errorf("%s: %q, %d killed, listed: %t", step.line, got, killed, listed)
		}
		victim.Close()
		if got := c.do(t, "CLIENT KILL ID "+command.Itoa(int64(100+i))); got != ":0\r\n" {
			t.Errorf("a closed connection is listed: %q", got)
		}
	}
	if c.send([]string{"CLIENT", "KILL", "ID", "1", "SKIPME", "no"}) != ":1\r\n" || !c.s.closing {
		t.Error("the caller was not closed")
	}
}
