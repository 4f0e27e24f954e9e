package cli

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"kahuna/client"
	"kahuna/internal/app/daemon"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/text"
	"kahuna/internal/redis/resp"
)

func TestSendSeparatesFlagsFromWords(t *testing.T) {
	for line, want := range map[string]string{
		"cli LRANGE k 0 -1":                   "cli -- LRANGE k 0 -1",
		"cli -addr h --tls GET k --json":      "cli -addr h --tls --json -- GET k",
		"--addr h cli SET k -json --db=1":     "cli --addr h --db=1 -- SET k -json",
		"cli SET k --other --timeout 1s - -h": "cli --timeout 1s -- SET k --other - -h",
		"cli --json -- SET k --addr --":       "cli --json -- SET k --addr --",
		"cli SET -- --json v":                 "cli -- SET --json v",
		"cli --other GET k --help":            "cli --other --help -- GET k",
	} {
		if got := strings.Join(normalize(strings.Fields("kahuna " + line))[1:], " "); got != want {
			t.Errorf("%s: got %s, want %s", line, got, want)
		}
	}
}

func TestSend(t *testing.T) {
	addr := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	env := []string{"KAHUNA_LISTEN=" + addr}
	for _, test := range []struct {
		line     string
		code     int
		out, log string
	}{
		{"RPUSH l -a b\nc", 0, "2\n", ""},
		{"LRANGE l 0 -1", 0, "-a\n" + `b\nc` + "\n", ""},
		{"LINDEX l -1", 0, "b\nc\n", ""},
		{"LRANGE l 0 -1 --db 1", 0, "", ""},
		{"GET missing", 0, "\n", ""},
		{"BLPOP missing 0.01 --json", 0, "null\n", ""},
		{"HSET h f v", 0, "1\n", ""},
		{"HGETALL h", 0, "f\tv\n", ""},
		{"--json HGETALL h", 0, `{"f":"v"}` + "\n", ""},
		{"GET h", exit.Refused, "", "WRONGTYPE"},
		{"NOPE\x1b", exit.Refused, "", `NOPE\x1b`},
		{"EVAL return{1,{err='BAD'}} 0", exit.Refused, "1\nBAD\n", "BAD"},
		{"EVAL redis.call('incr','n');return{err='TRYAGAIN'} 0", exit.Unavailable, "", "TRYAGAIN"},
		{"GET n", 0, "1\n", ""},
		{"multi", exit.Usage, "", "use EVAL"},
		{"SELECT 1", exit.Usage, "", "use --db"},
		{"CLIENT REPLY OFF", exit.Usage, "", "one command"},
		{"--json", exit.Usage, "", "COMMAND [ARGUMENT...] is missing"},
		{"--jsno PING", exit.Usage, "", "did you mean --json?"},
		{"PING --timeout 0s", exit.Usage, "", "must be positive"},
		{"acl setuser jobs on > +@all", exit.Usage, "", "empty password"},
		{"ACL USERS", 0, "default\n", ""},
		{"RPUSH quoted a >", 0, "2\n", ""},
		{"CONFIG SET requirepass secret", 0, "OK\n", ""},
		{"PING", exit.NoPermission, "", "NOAUTH"},
		{"PING --password secret", 0, "PONG\n", ""},
	} {
		code, out, log := command(env, append([]string{"cli"}, strings.Split(test.line, " ")...)...)
		if code != test.code || out != test.out || !strings.Contains(log, test.log) {
			t.Errorf("%q: exit %d, printed %q, logged %q; want %d, %q, %q", test.line, code, out, log, test.code, test.out, test.log)
		}
	}
	env = append(env, "KAHUNA_REQUIREPASS=secret") // as in a node's container
	if code, out, log := command(env, "cli", "INFO", "server"); code != 0 || !strings.HasPrefix(out, "# Server\n") {
		t.Errorf("with the server's password: exit %d, printed %.30q, logged %q", code, out, log)
	}

	in, out := io.Pipe()
	ended := make(chan int)
	go func() {
		p := program{out: out, log: io.Discard, environ: env, serve: daemon.Run}
		code := p.run(t.Context(), []string{"kahuna", "cli", "--json", "SUBSCRIBE", "a", "b"})
		out.Close()
		ended <- code
	}()
	lines := bufio.NewScanner(in)
	for _, step := range []struct{ want, then string }{
		{`["subscribe","a",1]`, "PING"},
		{`["subscribe","b",2]`, "PUBLISH b hello"},
		{`["message","b","hello"]`, "CLIENT KILL TYPE pubsub"},
	} {
		if !lines.Scan() || lines.Text() != step.want {
			t.Fatalf("SUBSCRIBE printed %q, want %q", lines.Text(), step.want)
		}
		command(env, append([]string{"cli"}, strings.Fields(step.then)...)...)
	}
	if code := <-ended; code != exit.Unavailable {
		t.Errorf("SUBSCRIBE exits with %d after the loss of its connection", code)
	}
}

func TestSendRefusesAnEmptyPasswordFromStdin(t *testing.T) {
	defer func(stdin *os.File) { os.Stdin = stdin }(os.Stdin)
	for _, rule := range []string{">", ">\n"} {
		in, out, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer in.Close()
		_, _ = out.WriteString(rule)
		out.Close()
		os.Stdin = in
		code, _, log := command(nil, "cli", "--addr", "127.0.0.1:0", "--stdin", "ACL", "SETUSER", "default")
		if code != exit.Usage || !strings.Contains(log, "empty password") {
			t.Errorf("%q: exit %d, logged %q", rule, code, log)
		}
	}
}

// A command whose reply is lost is not sent again, although the server accepts another connection.
func TestSendDoesNotRepeat(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var received atomic.Int32
	done := make(chan struct{})
	go func() {
		defer close(done)
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			in := bufio.NewReader(c)
			resp.ReadReply(in) // HELLO
			io.WriteString(c, "%0\r\n")
			if _, err := resp.ReadReply(in); err == nil {
				received.Add(1)
			}
			c.Close()
		}
	}()
	t.Cleanup(func() { l.Close(); <-done })
	code, _, log := command(nil, "cli", "--addr", l.Addr().String(), "INCR", "n")
	if code != exit.Uncertain || received.Load() != 1 || !strings.Contains(log, "may have taken effect") {
		t.Errorf("exit %d after %d requests, logged %q", code, received.Load(), log)
	}
}

func TestReplyFormats(t *testing.T) {
	bulk := func(s string) client.Reply { return client.Reply{Kind: '$', Text: s} }
	of := func(kind byte, parts ...client.Reply) client.Reply { return client.Reply{Kind: kind, Parts: parts} }
	null, node := client.Reply{Kind: '_'}, of('%', bulk("a\tb"), of('~', bulk("x"), bulk("y")), bulk("c"), of('*'))
	for _, test := range []struct {
		reply                 client.Reply
		piped, terminal, json string
	}{
		{bulk("\x1b[2J\n"), "\x1b[2J\n\n", `\x1b[2J\n` + "\n", `"\u001b[2J\n"`},
		{bulk("\xff"), "\xff\n", `\xff` + "\n", `{"base64":"/w=="}`},
		{null, "\n", "(nil)\n", "null"},
		{of('*'), "", "(empty)\n", "[]"},
		{client.Reply{Kind: '=', Text: "txt:a:1\r\n\x1b\r\n"}, "a:1\n\x1b\n", "a:1\n" + `\x1b` + "\n", `"a:1\n\u001b\n"`},
		{of('*', client.Reply{Kind: ':', Int: 1<<53 + 1}, null, client.Reply{Kind: '#', Int: 1}),
			"9007199254740993\n\n1\n", "9007199254740993\n(nil)\n1\n", "[9007199254740993,null,true]"},
		{of('*', client.Reply{Kind: ',', Text: "1.5"}, client.Reply{Kind: ',', Text: "inf"}), "1.5\ninf\n", "1.5\ninf\n", `[1.5,"inf"]`},
		{node, "a\\tb\tx\na\\tb\ty\nc\t\n", "a\\tb\tx\na\\tb\ty\nc\t(empty)\n", `{"a\tb":["x","y"],"c":[]}`},
		{of('%', bulk("\xff"), bulk("\a")), "\xff\t\a\n", `\xff` + "\t" + `\a` + "\n", `[{"base64":"/w=="},"\u0007"]`},
	} {
		encoded, err := json.Marshal(replyJSON(&test.reply))
		got := []string{replyText(&test.reply, escaperFor(io.Discard), false), replyText(&test.reply, text.Escape, true), string(encoded)}
		if want := []string{test.piped, test.terminal, test.json}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, want %q: %v", got, want, err)
		}
	}
}
