package cli

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
	"kahuna/internal/app/remote"
	"kahuna/internal/base/testutil/longtest"
	"kahuna/internal/redis/resp"
)

// stubNode imitates a node. It takes any command that it does not know for a write.
type stubNode struct {
	frozen    bool
	rotated   bool          // it refuses the password
	info      string        // the reply to HELLO with REPLYTIME
	reply     string        // the reply to a write; if it is empty, the node closes the connection
	roundTrip time.Duration // delays every reply
	infoTime  time.Duration // also delays the reply to HELLO with REPLYTIME
	writeTime time.Duration // also delays the reply to a write
}

const (
	infoOK      = "*2\r\n+cluster-state\r\n+ok"
	infoFail    = "*2\r\n+cluster-state\r\n+fail"
	infoRefused = "-ERR Syntax error"
	clusterDown = "-CLUSTERDOWN no leader"
)

// serve calls received for each write.
func (n stubNode) serve(c net.Conn, received func(greeted bool)) {
	defer c.Close()
	greeted := false
	for in := bufio.NewReader(c); ; {
		request, err := resp.ReadReply(in)
		if err != nil {
			return
		}
		reply, delay := "+OK", n.roundTrip
		switch request.Parts[0].Text {
		case "AUTH":
			if n.rotated {
				reply = "-WRONGPASS no"
			}
		case "CLIENT", "SELECT":
		case "HELLO":
			greeted = true
			if request.Parts[len(request.Parts)-1].Text == "REPLYTIME" {
				reply, delay = cmp.Or(n.info, infoOK), delay+n.infoTime
			}
		case "PING":
			reply = "+PONG"
		default:
			received(greeted)
			reply, delay = n.reply, delay+n.writeTime
		}
		if n.frozen {
			continue
		}
		if reply == "" {
			return
		}
		time.Sleep(delay)
		io.WriteString(c, reply+"\r\n")
	}
}

// listen serves on a free port until the test ends.
func (n stubNode) listen(t *testing.T, received func(greeted bool)) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			serving.Go(func() { n.serve(c, received) })
		}
	})
	t.Cleanup(func() { l.Close(); serving.Wait() })
	return l.Addr().String()
}

func TestWriteChoosesItsServer(t *testing.T) {
	const s, requestTimeout = time.Second, 5010 * time.Millisecond
	var (
		healthy    = stubNode{info: infoOK, reply: ":1"}
		frozen     = stubNode{frozen: true}
		cutOff     = stubNode{info: infoFail, reply: clusterDown, writeTime: requestTimeout}
		justCutOff = stubNode{info: infoOK, reply: clusterDown, writeTime: requestTimeout}
		proxied    = stubNode{info: infoRefused, reply: ":1"}
		partlyLed  = stubNode{info: infoFail, reply: ":1"}
		slowDisk   = stubNode{info: infoOK, reply: ":1", writeTime: 9900 * time.Millisecond}
		distant    = stubNode{info: infoOK, reply: ":1", roundTrip: 1500 * time.Millisecond}
		hangs      = stubNode{info: infoOK, reply: ":1", writeTime: time.Minute}
		crashes    = stubNode{info: infoOK}
		guarded    = stubNode{info: "-NOAUTH log in", reply: "-NOAUTH log in"}
		protected  = stubNode{info: "-DENIED protected mode", reply: "-DENIED protected mode"}
		pausing    = stubNode{info: infoOK, reply: ":1", infoTime: 8 * s}
	)
	for name, x := range map[string]struct {
		nodes      []stubNode // at the addresses a, b and c
		timeout    time.Duration
		repeatable bool
		code       int
		writtenTo  string
		within     time.Duration
	}{
		"healthy":                    {nodes: []stubNode{healthy, healthy}, writtenTo: "a"},
		"cut off":                    {nodes: []stubNode{cutOff, healthy}, writtenTo: "b"},
		"frozen":                     {nodes: []stubNode{frozen, healthy}, writtenTo: "b", within: s},
		"two bad nodes":              {nodes: []stubNode{frozen, cutOff, healthy}, writtenTo: "c", within: s},
		"short timeout":              {nodes: []stubNode{frozen, healthy}, timeout: s, writtenTo: "b", within: s / 4},
		"just cut off":               {nodes: []stubNode{justCutOff, healthy}, writtenTo: "ab", within: 6 * s},
		"proxy, frozen":              {nodes: []stubNode{frozen, proxied}, writtenTo: "b", within: s},
		"no majority":                {nodes: []stubNode{cutOff, frozen, frozen}, code: exit.Unavailable, writtenTo: "a", within: 7 * s},
		"all frozen":                 {nodes: []stubNode{frozen, frozen}, code: exit.Unavailable, within: 10 * s},
		"other partition is down":    {nodes: []stubNode{partlyLed, partlyLed}, writtenTo: "a"},
		"election":                   {nodes: []stubNode{cutOff, partlyLed}, writtenTo: "ab", within: 6 * s},
		"all cut off":                {nodes: []stubNode{cutOff, cutOff}, code: exit.Unavailable, writtenTo: "ab", within: 11 * s},
		"slow disks":                 {nodes: []stubNode{slowDisk, slowDisk}, writtenTo: "a", within: 10 * s},
		"distant client":             {nodes: []stubNode{distant, distant}, writtenTo: "a", within: 6 * s},
		"distant client, rotation":   {nodes: []stubNode{{info: infoOK, reply: ":1", roundTrip: 700 * time.Millisecond}, {rotated: true}}, writtenTo: "a", within: 3 * s},
		"late, others refuse":        {nodes: []stubNode{pausing, guarded, protected}, writtenTo: "a", within: 8 * s},
		"election, others refuse":    {nodes: []stubNode{partlyLed, guarded, protected}, writtenTo: "a"},
		"first refuses":              {nodes: []stubNode{guarded, healthy}, code: exit.NoPermission},
		"frozen, other refuses":      {nodes: []stubNode{frozen, guarded}, code: exit.NoPermission, within: 10 * s},
		"slow handshake":             {nodes: []stubNode{distant, distant}, timeout: 4 * s, writtenTo: "a", within: 5 * s},
		"one address":                {nodes: []stubNode{cutOff}, code: exit.Unavailable, writtenTo: "a", within: requestTimeout},
		"timeout covers the choice":  {nodes: []stubNode{frozen, hangs}, code: exit.Uncertain, writtenTo: "b", within: 10 * s},
		"lost reply":                 {nodes: []stubNode{crashes, healthy}, code: exit.Uncertain, writtenTo: "a"},
		"lost reply, repeatable":     {nodes: []stubNode{crashes, healthy}, repeatable: true, writtenTo: "ab", within: s},
		"lost reply, then no server": {nodes: []stubNode{crashes, frozen}, timeout: s, repeatable: true, code: exit.Uncertain, writtenTo: "a", within: s},
	} {
		test := func(t *testing.T, password string) {
			var serving sync.WaitGroup
			writtenTo := ""
			o := client.Options{Addrs: []string{"a", "b", "c"}[:len(x.nodes)], Password: password}
			o.Dial = func(_ context.Context, _, addr string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				serving.Go(func() {
					x.nodes[addr[0]-'a'].serve(theirs, func(greeted bool) {
						if !greeted {
							t.Error("no HELLO precedes the write, so a planned stop could leave it in doubt")
						}
						if !x.repeatable || !strings.Contains(writtenTo, addr) {
							writtenTo += addr
						}
					})
				})
				return ours, nil
			}
			c := &session{invocation: &invocation{ctx: t.Context()}, Conn: remote.New(remote.Server{Options: o, Timeout: cmp.Or(x.timeout, callTimeoutDefault)})}
			began := time.Now()
			_, err := c.call(x.repeatable, "SEQNEXT", "s")
			took := time.Since(began)
			c.Close()
			synctest.Wait()
			serving.Wait()
			if exit.Code(err) != x.code || writtenTo != x.writtenTo || took > x.within {
				t.Errorf("exit %d after %v and writes to %q; want %d, %v, %q: %v", exit.Code(err), took, writtenTo, x.code, x.within, x.writtenTo, err)
			}
		}
		for _, password := range []string{"", "secret"} {
			t.Run(name+" "+password, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, password) }) })
		}
	}
}

func TestTimeoutOfTheWriteAloneSuffices(t *testing.T) {
	test := func(t *testing.T, o client.Options, roundTrip time.Duration) {
		node := stubNode{info: infoOK, reply: ":1", roundTrip: roundTrip}
		defer time.Sleep(time.Hour) // The nodes end.
		o.Dial = func(context.Context, string, string) (net.Conn, error) {
			time.Sleep(roundTrip)
			ours, theirs := net.Pipe()
			go node.serve(theirs, func(bool) {})
			return ours, nil
		}
		plain := client.New(o)
		defer plain.Close()
		began := time.Now()
		if _, err := plain.Do(t.Context(), "SEQNEXT", "s"); err != nil {
			t.Fatal(err)
		}
		alone := time.Since(began)

		c := &session{invocation: &invocation{ctx: t.Context()}, Conn: remote.New(remote.Server{Options: o, Timeout: alone + time.Millisecond})}
		defer c.Close()
		began = time.Now()
		if _, err := c.call(false, "SEQNEXT", "s"); err != nil || time.Since(began) != alone+roundTrip {
			t.Errorf("the write returned %v after %v, want success after %v", err, time.Since(began), alone+roundTrip)
		}
	}
	for _, addrs := range [][]string{{"a"}, {"a", "b", "c"}} {
		// The dial timeout includes the login, so a client with a password must be nearer.
		for password, roundTrip := range map[string]time.Duration{"": 1900 * time.Millisecond, "secret": 900 * time.Millisecond} {
			t.Run(fmt.Sprint(addrs, password), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) { test(t, client.Options{Addrs: addrs, Password: password}, roundTrip) })
			})
		}
	}
}

// The wait for the frozen node counts against the timeout, and the round trip of the answered HELLO does not.
func TestDeadlineFollowsTheChoice(t *testing.T) {
	const timeout, roundTrip = 2 * time.Second, 100 * time.Millisecond
	nodes := map[string]stubNode{"a": {frozen: true}, "b": {info: infoOK, reply: ":1", roundTrip: roundTrip, writeTime: time.Minute}}
	flags := flag.NewFlagSet("", flag.PanicOnError)
	flags.Duration("timeout", 0, "")
	flags.Set("timeout", timeout.String())
	for name, request := range map[string]func(*session) error{
		"cli": (*session).sendArgs,
		"two holds": func(c *session) error {
			_, err := c.writeFenced([]lockrun.Hold{{Name: "x"}, {Name: "y"}}, c.args)
			return err
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			o := client.Options{Addrs: []string{"a", "b"}, Dial: func(_ context.Context, _, addr string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go nodes[addr].serve(theirs, func(bool) {})
				return ours, nil
			}}
			defer time.Sleep(time.Hour) // The nodes end.
			c := newSession(&invocation{Context: cli.NewContext(nil, flags, nil), ctx: t.Context(), args: []string{"KSET", "k", "v"}}, o)
			defer c.Close()
			began := time.Now()
			if err := request(c); err == nil || time.Since(began) != timeout+roundTrip {
				t.Errorf("%s: got %v after %v, want an error after %v", name, err, time.Since(began), timeout+roundTrip)
			}
		})
	}
}

func TestChoiceReplacesSilentConnections(t *testing.T) {
	for silence, want := range map[time.Duration]time.Duration{2 * time.Second: 5 * time.Second, 8500 * time.Millisecond: 9 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var serving sync.WaitGroup
			defer serving.Wait()
			began := time.Now()
			o := client.Options{Addrs: []string{"a", "b"}, Dial: func(context.Context, string, string) (net.Conn, error) {
				node := stubNode{info: infoOK, frozen: time.Since(began) < silence}
				ours, theirs := net.Pipe()
				serving.Go(func() { node.serve(theirs, func(bool) {}) })
				return ours, nil
			}}
			best := bestCandidate(t.Context(), o, 10*time.Second)
			synctest.Wait() // The other candidates have connected.
			if took := time.Since(began); best.state != stateServing || took != want {
				t.Fatalf("the choice ended with state %d after %v", best.state, took)
			}
			best.client.Close()
		})
	}
}

func TestSubcommandsLeaveABadFirstAddress(t *testing.T) {
	good := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	run := func(line string) string {
		_, out, _ := command([]string{"KAHUNA_ADDR=" + good}, strings.Fields(line)...)
		return strings.TrimSpace(out)
	}
	since := run("cli TIMESTAMP")
	holds := "KAHUNA_LOCK_TOKEN=" + run("cli LOCK x me 600000") + " " + run("cli LOCK y me 600000")
	run("kv set old v")
	emptyRedis := stubNode{info: infoRefused, reply: "*2\r\n+0\r\n*0"}.listen(t, func(bool) {})
	for i, line := range []string{"kv set k v", "kv set fenced v --if-held", "kv watch old --count 1 --since " + since,
		"kv del --prefix none", "seq next s", "cli INCR n", "backup -",
		"import redis://" + emptyRedis + "/1 --db 0"} {
		bad := stubNode{frozen: true}.listen(t, func(bool) { t.Errorf("%s: the frozen node has got the request", line) })
		t.Run(strings.Fields(line)[0], func(t *testing.T) {
			if i > 0 {
				longtest.SkipIfQuick(t)
			}
			env := []string{"KAHUNA_ADDR=" + bad + "," + good, "KAHUNA_LOCK_NAME=x y", holds}
			ctx, cancel := context.WithTimeout(t.Context(), watchBlock)
			defer cancel()
			var log strings.Builder
			p := program{out: io.Discard, log: &log, environ: env}
			if code := p.run(ctx, strings.Fields("kahuna "+line+" --timeout 10m")); code != 0 {
				t.Errorf("%s: exit %d, logged %q", line, code, log.String())
			}
		})
	}
}

func TestOnlyPoolsNameThemselves(t *testing.T) {
	addr := spawn(t, t.TempDir()).await("ready")["listen"].(string)
	if _, out, _ := command(nil, "cli", "CLIENT", "INFO", "--db", "1", "--addr", addr); !strings.Contains(out, "lib-name= ") {
		t.Errorf("the connection of kahuna cli is %q", out)
	}
	app := program{}.app()
	app.Commands = append(app.Commands, callCommand("check", "", "", 0, 0, func(c *session) error {
		pool := client.NewPool(c.Options)
		defer pool.Close()
		info, err := pool.Do(t.Context(), "CLIENT", "INFO")
		if !strings.Contains(info.Text, "lib-name=kahuna-cli ") {
			t.Errorf("the connection of a pool is %q", info.Text)
		}
		return err
	}))
	if err := app.Run([]string{"kahuna", "check", "--addr", addr}); err != nil {
		t.Error(err)
	}
}

func TestNodeCommandsStayOnACutOffNode(t *testing.T) {
	cutOff := stubNode{info: infoFail, reply: clusterDown}.listen(t, func(bool) {})
	healthy := stubNode{info: infoOK, reply: ":1"}.listen(t, func(bool) {})
	for line, want := range map[string]string{"ping --json": cutOff, "ping --ready": "CLUSTERDOWN", "cli CLUSTER INFO": "CLUSTERDOWN", "cli NODE LIST": "CLUSTERDOWN"} {
		if _, out, log := command(nil, strings.Fields(line+" --timeout 1m --addr "+cutOff+","+healthy)...); !strings.Contains(out+log, want) {
			t.Errorf("%s: printed %q, logged %q; want %q", line, out, log, want)
		}
	}
}

func TestWorksOnData(t *testing.T) {
	for want, lines := range map[bool]string{
		true:  "GET k, incr n, LEASE GRANT 1, EVAL s 0, SCAN 0, PUBLISH c m, MEMORY USAGE k, SWAPDB 0 1, LOCKBREAK l",
		false: "PING, INFO, CLIENT LIST, CONFIG SET a b, MONITOR, SCRIPT KILL, NODE LEAVE, BACKUP TO f, ACL LOG, UNKNOWN, ",
	} {
		for line := range strings.SplitSeq(lines, ", ") {
			if worksOnData(strings.Split(line, " ")) != want {
				t.Errorf("%q: got %t", line, !want)
			}
		}
	}
}

func TestNameOfSeveralNodes(t *testing.T) {
	for ips, want := range map[string]string{
		"": "db:1", "127.0.0.1": "db:1", "::1 127.0.0.1": "db:1", "127.0.0.1 ::1 127.0.0.2": "127.0.0.1:1 [::1]:1 127.0.0.2:1 db:1",
		"::1 ::2 127.0.0.1 127.0.0.2": "[::1]:1 127.0.0.2:1 [::2]:1 127.0.0.1:1 db:1",
	} {
		lookup := func(context.Context, string) ([]string, error) { return strings.Fields(ips), nil }
		o := withNodeAddresses(t.Context(), client.Options{Addrs: []string{"db:1"}, TLS: new(tls.Config)}, lookup)
		if got := strings.Join(o.Addrs, " "); got != want {
			t.Errorf("%q: the addresses are %q, want %q", ips, got, want)
		}
		if len(o.Addrs) > 1 && o.TLS.ServerName != "db" {
			t.Errorf("%q: TLS verifies the name %q", ips, o.TLS.ServerName)
		}
	}
}

func TestSlowLookupCostsLittle(t *testing.T) {
	for delay, want := range map[time.Duration]int{90 * time.Millisecond: 3, time.Second: 1} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			o := withNodeAddresses(t.Context(), client.Options{Addrs: []string{"db:1"}}, func(ctx context.Context, _ string) ([]string, error) {
				select {
				case <-time.After(delay):
					return []string{"127.0.0.1", "127.0.0.2"}, nil
				case <-ctx.Done():
					return nil, ctx.Err()
				}
			})
			if took := time.Since(began); len(o.Addrs) != want || took > 100*time.Millisecond {
				t.Errorf("a lookup of %v gave %v after %v", delay, o.Addrs, took)
			}
		})
	}
}
