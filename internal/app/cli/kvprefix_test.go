package cli

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/app/lockrun"
	"kahuna/internal/app/remote"
	"kahuna/internal/redis/resp"
)

// step is a request that a scripted server expects, and its reply.
type step struct {
	request string
	reply   string // if it is empty, the server closes the connection
	delay   time.Duration
}

// script serves its steps in order, and then repeats the last one.
type script struct {
	mu    sync.Mutex
	steps []step
	next  int
}

func (s *script) serve(t *testing.T, c net.Conn) {
	defer c.Close()
	for in := bufio.NewReader(c); ; {
		request, err := resp.ReadReply(in)
		if err != nil {
			return
		}
		var words []string
		for _, part := range request.Parts {
			words = append(words, part.Text)
		}
		current := step{reply: "+OK"}
		if !slices.Contains([]string{"HELLO", "CLIENT", "PING", "ROLLBACK"}, words[0]) {
			s.mu.Lock()
			current = s.steps[min(s.next, len(s.steps)-1)]
			s.next++
			s.mu.Unlock()
			if got := strings.Join(words, " "); got != current.request {
				t.Errorf("got %.80q, want %.80q", got, current.request)
			}
		}
		if current.reply == "" {
			return
		}
		time.Sleep(current.delay)
		io.WriteString(c, current.reply+"\r\n")
	}
}

func TestPrefixDeletion(t *testing.T) {
	const (
		list      = "KPREFIX p KEYSONLY META LIMIT 1000"
		lastPage  = "*2\r\n$-1\r\n*1\r\n%1\r\n+key\r\n+pz"
		slow      = callTimeoutDefault - time.Millisecond
		uncertain = "deleting 7 keys, and possibly up to 1 more"
	)
	firstPage := fmt.Sprintf("*2\r\n+pa\r\n*%d%s", batchKeysMax, strings.Repeat("\r\n%1\r\n+key\r\n+pa", batchKeysMax))
	on := func(request, reply string) step { return step{request: request, reply: reply} }
	now, pageOne := on("TIMESTAMP", ":9"), on(list+" ASOF 9", firstPage)
	first, last := on("DEL"+strings.Repeat(" pa", batchKeysMax), ":7"), on("DEL pz", ":1")
	multi, noMulti := on("MULTI", "+OK"), on("MULTI", "-NOPERM no")
	queued := func(s step) step { return on(s.request, "+QUEUED") }
	atomic := func(exec step, more ...step) []step {
		return append([]step{now, pageOne, on(list+" ASOF 9 AFTER pa", lastPage), multi, queued(first), queued(last), exec}, more...)
	}
	// listed is followed by batches.
	listed := func(more ...step) []step { return append(atomic(step{})[:3], append([]step{noMulti}, more...)...) }
	assert := on("LOCKASSERT l 5", "+QUEUED")
	fenced := func(exec step) []step { return slices.Insert(atomic(exec), 4, assert) }
	const both = "*2\r\n:7\r\n:1"
	for name, x := range map[string]struct {
		steps []step
		code  int
		says  string
	}{
		"one transaction": {steps: atomic(on("EXEC", both))},
		"a slow one":      {steps: atomic(step{"EXEC", both, callTimeoutDefault + batchKeysMax*deletionTimePerKey})},
		"a late one":      {atomic(step{"EXEC", both, 2 * callTimeoutDefault}), exit.Uncertain, "deleting 0 keys, and possibly up to 201 more"},
		"its election":    {steps: atomic(on("EXEC", clusterDown), multi, queued(first), queued(last), on("EXEC", both))},
		"too large":       {steps: atomic(on("EXEC", "-ERR the transaction is too large"), first, last)},
		"fenced":          {steps: fenced(on("EXEC", "*3\r\n+OK\r\n:7\r\n:1"))},
		"hold ends":       {fenced(on("EXEC", "-NOTHELD no")), exit.No, "deleting 0 keys: a surrounding lock"},
		"batches":         {steps: listed(first, last)},
		"slow batches":    {steps: listed(step{first.request, ":7", slow}, step{"DEL pz", ":1", slow})},
		"election":        {steps: listed(first, on("DEL pz", clusterDown), last)},
		"no TIMESTAMP":    {steps: []step{on("TIMESTAMP", "-NOPERM no"), on(list, firstPage), on(list+" AFTER pa", lastPage), noMulti, first, last}},
		"collected":       {steps: []step{now, pageOne, on(list+" ASOF 9 AFTER pa", "-ERR collected"), on(list+" AFTER pa", lastPage), noMulti, first, last}},
		"refused list":    {[]step{now, on(pageOne.request, "-ERR too long"), on(list, "-ERR too long")}, exit.Refused, "too long"},
		"bare names":      {[]step{now, on(pageOne.request, "*2\r\n$-1\r\n*1\r\n+pz")}, exit.Fatal, "malformed"},
		"late reply":      {listed(first, step{"DEL pz", ":1", slow + 3*time.Millisecond}), exit.Uncertain, uncertain},
		"lost reply":      {listed(first, on("DEL pz", ""), on("no retry", ":0")), exit.Uncertain, uncertain},
		"down at first":   {listed(on(first.request, clusterDown)), exit.Unavailable, "deleting 0 keys;"},
		"down later":      {listed(first, on("DEL pz", clusterDown)), exit.Uncertain, "deleting 7 keys;"},
		"no DEL":          {listed(on(first.request, "-NOPERM no")), exit.NoPermission, "deleting 0 keys: NOPERM"},
		"signal":          {listed(step{first.request, ":7", slow}), exit.Fatal, "deleting 7 keys: interrupted"},
	} {
		test := func(t *testing.T) {
			var serving sync.WaitGroup
			defer serving.Wait()
			server := &script{steps: x.steps}
			o := client.Options{Addrs: []string{"a", "b"}}
			o.Dial = func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				serving.Go(func() { server.serve(t, theirs) })
				return ours, nil
			}
			var progress, log strings.Builder
			c := &session{invocation: &invocation{ctx: t.Context(), log: &log}, Conn: remote.New(remote.Server{Options: o, Timeout: callTimeoutDefault})}
			defer c.Close()
			d := &prefixDeletion{session: c, prefix: "p", progress: progressLine{&progress}}
			if slices.Contains(x.steps, assert) {
				d.holds = []lockrun.Hold{{Name: "l", Token: 5}}
			}
			stop := make(chan os.Signal, 1)
			if name == "signal" {
				time.AfterFunc(slow/2, func() { stop <- os.Interrupt })
			}
			keys, err := d.list()
			if err == nil {
				err = d.deleteAll(keys, stop)
			}
			if exit.Code(err) != x.code || !strings.Contains(fmt.Sprint(err), x.says) {
				t.Errorf("exit %d: %v; want %d, %q", exit.Code(err), err, x.code, x.says)
			}
			want := fmt.Sprintf("deleted 8 of %d keys\r\x1b[K", batchKeysMax+1)
			inBatches := slices.Contains(x.steps, noMulti) || name == "too large"
			if err == nil && inBatches && !strings.HasSuffix(progress.String(), want) {
				t.Errorf("the progress is %q, want %q at its end", &progress, want)
			}
			if err == nil && (d.deleted != 8 || strings.Contains(log.String(), "in parts") != inBatches) {
				t.Errorf("deleted %d keys, and logged %q", d.deleted, &log)
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}

func TestBatchOfLongKeys(t *testing.T) {
	for size, want := range map[int]int{batchBytesMax / 4: 4, batchBytesMax + 1: 1} {
		keys := slices.Repeat([]string{strings.Repeat("k", size)}, 10)
		if got := len(firstBatch(keys)); got != want {
			t.Errorf("a batch has %d keys of %d bytes, want %d", got, size, want)
		}
	}
}

func TestPrefixCommands(t *testing.T) {
	env := []string{"KAHUNA_ADDR=" + spawn(t, t.TempDir()).await("ready")["listen"].(string)}
	_, token, _ := command(env, "cli", "LOCK", "p*", "me", "600000")
	env = append(env, "KAHUNA_LOCK_NAME=p*", "KAHUNA_LOCK_TOKEN="+strings.TrimSpace(token))
	const reader = " --user reader --password pw"
	for _, x := range []struct {
		line string
		code int
		out  string
	}{
		{"cli MSET p* v p*a v pa v pb v q v \xfe v \xff v \xff\xff\x00 v", 0, "OK\n"},
		{"seq next p*", 0, "1\n"},
		{"cli ACL SETUSER reader on >pw ~p* +@read", 0, "OK\n"},
		{"kv list pa" + reader, 0, "pa\tv\n"},
		{"kv list pa --as-of -5m" + reader, 0, ""},
		{"kv del --prefix p" + reader, exit.NoPermission, ""},
		{"kv del --prefix", exit.Usage, ""},
		{"kv del --prefix ", exit.Usage, ""},
		{"kv del --prefix p --if-rev 1", exit.Usage, ""},
		{"kv del -- --prefix", exit.No, ""},
		{"kv del --prefix p*", 0, "2\n"},
		{"kv del p* --prefix", 0, "0\n"},
		{"kv del --prefix \xff --json", 0, `{"deleted":2,"prefix-base64":"/w=="}` + "\n"},
		{"kv del --prefix pa --if-held", 0, "1\n"},
		{"cli LOCKBREAK p*", 0, "1\n"},
		{"kv del --prefix p --if-held", exit.No, ""},
		{"kv list --keys-only", 0, "pb\nq\n\xfe\n"},
		{"seq next p*", 0, "2\n"},
	} {
		code, out, log := command(env, strings.Split(x.line, " ")...)
		if code == 0 && out != "0\n" && strings.HasPrefix(x.line, "kv del") {
			_, log, _ = strings.Cut(log, "share of the disk\n") // TestUndo checks this part.
		}
		if code != x.code || out != x.out || code == 0 && log != "" {
			t.Errorf("%q: exit %d, printed %q, logged %q; want %d, %q", x.line, code, out, log, x.code, x.out)
		}
	}
}

func TestOldServerIsNamed(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const list, refusal = "KPREFIX p KEYSONLY META LIMIT 1000", "-ERR syntax error"
	server := &script{steps: []step{{request: "TIMESTAMP", reply: ":9"}, {request: list + " ASOF 9", reply: refusal}, {request: list, reply: refusal}}}
	var serving sync.WaitGroup
	defer serving.Wait()
	defer l.Close()
	serving.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			serving.Go(func() { server.serve(t, c) })
		}
	})
	if code, _, log := command(nil, "kv", "del", "--prefix", "p", "--addr", l.Addr().String()); code != exit.Refused || !strings.Contains(log, remote.VersionAdvice) {
		t.Errorf("exit %d, logged %q", code, log)
	}
}
