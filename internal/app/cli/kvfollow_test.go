package cli

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/urfave/cli/v2"

	"kahuna/client"
	"kahuna/internal/app/exit"
	"kahuna/internal/base/testutil/logtest"
	"kahuna/internal/redis/resp"
)

const collectedReply = "-ERR the history was collected"

// touched ends a key that appears only in the feed, like the change of an expiry time.
const touched = "-touched"

// feedServer is a server in memory whose keys are written once. The key at index i has the timestamp i+2.
type feedServer struct {
	mu       sync.Mutex
	keys     []string
	requests int
	// revision is that of every key in a listing, less 1.
	revision int
	// refuse returns the error reply to a request, or "".
	refuse func(request string) string
	// written is closed and replaced at each write.
	written chan struct{}
}

func (s *feedServer) write(keys ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys = append(s.keys, keys...)
	close(s.written)
	s.written = make(chan struct{})
}

// refusing makes the server send reply to the next count requests that begin with request. It then writes keys,
// which wakes the blocked requests.
func (s *feedServer) refusing(request, reply string, count int, keys ...string) {
	s.mu.Lock()
	s.refuse = func(got string) string {
		if count == 0 || !strings.HasPrefix(got, request) {
			return ""
		}
		count--
		return reply
	}
	s.mu.Unlock()
	s.write(keys...)
}

// reply returns a reply, and a channel if that is an empty page of changes.
func (s *feedServer) reply(words []string) (string, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if slices.Contains([]string{"HELLO", "CLIENT", "PING"}, words[0]) {
		return "+OK", nil
	}
	s.requests++
	if refusal := s.refuse(strings.Join(words, " ")); refusal != "" {
		return refusal, nil
	}
	now := len(s.keys) + 1
	switch words[0] {
	case "KPREFIX":
		at, _ := strconv.Atoi(words[3])
		entries := ""
		for _, key := range s.keys[:at-1] {
			if strings.HasPrefix(key, words[1]) && !strings.HasSuffix(key, touched) {
				entries += "\r\n*3\r\n+" + key + fmt.Sprint("\r\n+v\r\n:", s.revision+1)
			}
		}
		return fmt.Sprintf("*2\r\n$-1\r\n*%d%s", strings.Count(entries, "*"), entries), nil
	case "KCHANGES":
		since := now
		if i := slices.Index(words, "SINCE"); i >= 0 {
			since, _ = strconv.Atoi(words[i+1])
		}
		for ts := since + 1; ts <= now; ts++ {
			if key := s.keys[ts-2]; strings.HasPrefix(key, words[1]) {
				return fmt.Sprintf("*2\r\n:%d\r\n*1\r\n*3\r\n:%[1]d\r\n+%s\r\n:1", ts, key), nil
			}
		}
		return fmt.Sprintf("*2\r\n:%d\r\n*0", now), s.written
	}
	return fmt.Sprint(":", now), nil
}

func (s *feedServer) serve(ctx context.Context, c net.Conn) {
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
		reply, written := s.reply(words)
		if written != nil && slices.Contains(words, "BLOCK") {
			select {
			case <-written:
				reply, _ = s.reply(words)
			case <-time.After(watchBlock):
			case <-ctx.Done():
			}
		}
		io.WriteString(c, reply+"\r\n")
	}
}

// watchTest is a session of kv watch with a feedServer. It runs in simulated time.
type watchTest struct {
	*feedServer
	t       *testing.T
	session *session
	log     logtest.Buffer
	// Each run sends its input on inputs, and then takes its failure from results.
	inputs  chan string
	results chan error
	ended   chan error
}

func watchCase(t *testing.T, name, args string, test func(*watchTest)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			w := &watchTest{t: t, inputs: make(chan string, 1), results: make(chan error), ended: make(chan error, 1)}
			w.feedServer = &feedServer{written: make(chan struct{}), refuse: func(string) string { return "" }}
			set := flag.NewFlagSet("watch", flag.PanicOnError)
			for _, f := range kvWatchCommand().Flags {
				f.Apply(set)
			}
			prefixes, _ := parseInterspersed(set, strings.Fields("--json "+args))
			in := &invocation{Context: cli.NewContext(nil, set, nil), out: io.Discard, log: &w.log, ctx: t.Context(), args: prefixes}
			w.session = newSession(in, client.Options{Addrs: []string{"a"}, Dial: func(context.Context, string, string) (net.Conn, error) {
				ours, theirs := net.Pipe()
				go w.serve(t.Context(), theirs)
				return ours, nil
			}})
			test(w)
		})
	})
}

func (w *watchTest) start(watch func(*session) error) {
	go func() {
		defer w.session.Close()
		w.ended <- watch(w.session)
	}()
	synctest.Wait()
}

func (w *watchTest) startWithCommand() {
	w.start(func(c *session) error {
		return watchWithCommand(c, func(ctx context.Context, input *os.File) (failure, final error) {
			content, _ := io.ReadAll(input)
			w.inputs <- string(content)
			select {
			case failure = <-w.results:
				return failure, nil
			case <-ctx.Done():
				return context.Cause(ctx), c.ctx.Err()
			}
		})
	})
}

// running requires that a run with these keys begins within wait.
func (w *watchTest) running(wait time.Duration, keys ...string) {
	w.t.Helper()
	want := ""
	for _, key := range keys {
		want += `{"key":"` + key + `","revision":1,"value":"v"}` + "\n"
	}
	select {
	case got := <-w.inputs:
		if got != want {
			w.t.Fatalf("the input is %q, want %q", got, want)
		}
	case <-time.After(wait + time.Millisecond):
		w.t.Fatalf("no run with %q; logged %q", keys, w.log.String())
	}
}

// ran is running for a run that then succeeds.
func (w *watchTest) ran(wait time.Duration, keys ...string) {
	w.t.Helper()
	w.running(wait, keys...)
	w.results <- nil
	synctest.Wait()
}

// idle requires that the watch neither runs the command nor ends for a time.
func (w *watchTest) idle(wait time.Duration) {
	w.t.Helper()
	select {
	case input := <-w.inputs:
		w.t.Fatalf("a run with %q", input)
	case err := <-w.ended:
		w.t.Fatalf("the watch has ended: %v", err)
	case <-time.After(wait):
	}
}

func (w *watchTest) ends(code int, suffix string) {
	w.t.Helper()
	select {
	case err := <-w.ended:
		if exit.Code(err) != code || !strings.HasSuffix(fmt.Sprint(err), suffix) {
			w.t.Errorf("exit %d: %v; want %d, %q", exit.Code(err), err, code, suffix)
		}
	case <-time.After(time.Minute):
		w.t.Error("the watch goes on")
	}
}

func TestWatchRunsAfterChanges(t *testing.T) {
	watchCase(t, "idle", "b/ a/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		w.write("other")
		w.idle(time.Hour)
		if synctest.Wait(); w.requests > 300 {
			w.t.Errorf("an idle hour took %d requests", w.requests)
		}
	})
	watchCase(t, "burst", "b/ a/", func(w *watchTest) {
		w.startWithCommand()
		w.running(0)
		w.write("a/1", "b/1", "a/2", "b/2")
		w.idle(time.Second)
		w.results <- nil
		w.ran(0, "b/1", "b/2", "a/1", "a/2")
		w.idle(time.Hour)
	})
	watchCase(t, "backlog", "a/", func(w *watchTest) {
		w.startWithCommand()
		w.running(0)
		keys := slices.Repeat([]string{"a/1"}, 100)
		w.write(keys...)
		w.results <- nil
		w.ran(0, keys...)
		if w.requests > 20 {
			w.t.Errorf("%d requests for changes that a listing has covered", w.requests)
		}
	})
	watchCase(t, "write during each listing", "a/ b/", func(w *watchTest) {
		w.refuse = func(request string) string {
			if strings.HasPrefix(request, "KPREFIX a/") {
				w.keys = append(w.keys, "b/1")
			}
			return ""
		}
		w.startWithCommand()
		w.running(0)
		w.results <- nil
		w.running(0, "b/1")
	})
	watchCase(t, "failed run", "a/", func(w *watchTest) {
		w.startWithCommand()
		fail := func(wait time.Duration, keys ...string) {
			w.running(wait, keys...)
			w.results <- errors.New("failed")
		}
		fail(0)
		fail(time.Second)
		w.idle(time.Second)
		w.ran(time.Second)
		w.idle(time.Hour)
		w.write("a/1")
		fail(0, "a/1")
		w.write("a/2")
		w.ran(0, "a/1", "a/2")
		const line = "kahuna: failed; it runs again after the next change, or in "
		if got := w.log.String(); got != line+"1s\n"+line+"2s\n"+line+"1s\n" {
			w.t.Errorf("logged %q", got)
		}
	})
}

func TestWatchWithCommandHandlesErrors(t *testing.T) {
	watchCase(t, "outages", "a/ b/", func(w *watchTest) {
		w.write("a/1")
		w.refusing("KPREFIX b/", clusterDown, -1)
		w.startWithCommand()
		w.idle(5 * time.Minute)
		w.refusing("", "", 0)
		w.ran(2*time.Second, "a/1")
		for range 2 {
			w.refusing("", clusterDown, -1)
			w.idle(5 * time.Minute)
			w.refusing("", "", 0)
			w.idle(2 * time.Second)
		}
		w.write("b/1")
		w.ran(0, "a/1", "b/1")
		if got := w.log.String(); strings.Count(got, "\n") != 3 {
			w.t.Errorf("three outages logged %q", got)
		}
	})
	watchCase(t, "collected position", "a/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		w.refusing("KCHANGES a/ KEYSONLY COUNT 1 SINCE 1 ", collectedReply, -1, "a/1")
		w.running(0, "a/1")
	})
	watchCase(t, "collected listing", "a/ b/", func(w *watchTest) {
		w.write("a/1", "b/1")
		w.refusing("KPREFIX b/", collectedReply, 5)
		w.startWithCommand()
		w.ran(0, "a/1", "b/1")
	})
	watchCase(t, "no complete listing", "a/", func(w *watchTest) {
		w.refuse = func(request string) string {
			time.Sleep(time.Second)
			if strings.HasPrefix(request, "KPREFIX") {
				return collectedReply
			}
			return ""
		}
		w.startWithCommand()
		w.ends(exit.Refused, "without NOREV: "+collectedReply[1:])
	})
	watchCase(t, "lost permission", "a/ b/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		w.refusing("KCHANGES b/", "-NOPERM no", -1)
		w.ends(exit.NoPermission, "NOPERM no")
	})
}

func TestWatchPrintsWhereToResume(t *testing.T) {
	for name, c := range map[string]struct {
		args, refused, reply string
		// late is the key that is written before the refusals begin, or "" if they begin at the start.
		late, want string
	}{
		"after a change":        {"a/", "", clusterDown, "a/2", "\nto resume, use --since 3"},
		"before a change":       {"a/", "", clusterDown, "other", "\nto resume, use --since 3"},
		"before a reply":        {"a/ --since 1", "", clusterDown, "", "\nto resume, use --since 1"},
		"without a position":    {"a/ --since -5m", "", clusterDown, "", clusterDown[1:]},
		"after the first keys":  {"a/ --initial", "KCHANGES", clusterDown, "", "\nto resume, replace --initial with --since 2"},
		"within the first keys": {"a/ --initial", "KPREFIX", clusterDown, "", "use --initial --since 2"},
		"collected":             {"a/", "", collectedReply, "a/2", collectedReply[1:]},
	} {
		watchCase(t, name, c.args, func(w *watchTest) {
			w.write("a/1")
			if c.late != "" {
				w.start(kvWatch)
				w.write(c.late)
				synctest.Wait()
			}
			w.refusing(c.refused, c.reply, -1)
			if c.late == "" {
				w.start(kvWatch)
			}
			w.ends(map[string]int{clusterDown: exit.Unavailable, collectedReply: exit.Refused}[c.reply], c.want)
		})
	}
}

func TestWatchSkipsEqualInput(t *testing.T) {
	watchCase(t, "equal values", "a/", func(w *watchTest) {
		w.write("a/1")
		w.startWithCommand()
		w.ran(0, "a/1")
		w.mu.Lock()
		w.revision++
		w.mu.Unlock()
		w.write("a/1" + touched)
		w.idle(time.Hour)
	})
	watchCase(t, "after a failure", "a/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		w.write("a/1")
		w.running(0, "a/1")
		w.mu.Lock()
		w.keys[0] += touched // The key is deleted, but the failed run may have applied it.
		w.mu.Unlock()
		w.results <- errors.New("failed")
		w.ran(rerunPauseFirst)
	})
}

func TestDigestCoversWhatTheInputShows(t *testing.T) {
	digest := func(value client.Reply, revision int64) string {
		var b strings.Builder
		addToDigest(&b, &client.Reply{Parts: []client.Reply{{Text: "k"}, value, {Int: revision}}})
		return b.String()
	}
	a, b, tooLarge := client.Reply{Kind: '$', Text: "a"}, client.Reply{Kind: '$', Text: "b"}, client.Reply{Kind: '_'}
	all := []string{digest(a, 1), digest(b, 1), digest(client.Reply{Kind: '*', Parts: []client.Reply{a}}, 1), digest(tooLarge, 1), digest(tooLarge, 2)}
	if slices.Sort(all); len(slices.Compact(slices.Clone(all))) != len(all) {
		t.Errorf("the digests are %q", all)
	}
}

func TestWatchStopsARunThatDelaysAChange(t *testing.T) {
	watchCase(t, "hung run", "a/", func(w *watchTest) {
		w.startWithCommand()
		w.running(0)
		w.idle(time.Hour) // It delays nothing.
		w.write("a/1")
		w.idle(time.Minute - time.Second)
		w.write("a/2")
		w.ran(time.Second, "a/1", "a/2")
		if want := "the run has delayed a change for --run-timeout of 1m0s"; !strings.Contains(w.log.String(), want) {
			w.t.Errorf("logged %q, want %q", w.log.String(), want)
		}
	})
	watchCase(t, "no limit", "--run-timeout 0 a/", func(w *watchTest) {
		w.startWithCommand()
		w.running(0)
		w.write("a/1")
		w.idle(time.Hour)
		w.results <- nil
		w.ran(0, "a/1")
	})
}

func TestWatchSettles(t *testing.T) {
	watchCase(t, "quiet time", "--settle 2s a/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		w.write("a/1")
		w.idle(1900 * time.Millisecond)
		w.write("a/2")
		w.idle(1900 * time.Millisecond)
		w.ran(100*time.Millisecond, "a/1", "a/2")
	})
	watchCase(t, "steady changes", "--settle 2s a/", func(w *watchTest) {
		w.startWithCommand()
		w.ran(0)
		keys := slices.Repeat([]string{"a/1"}, 8)
		for _, key := range keys {
			w.write(key)
			w.idle(999 * time.Millisecond)
		}
		w.ran(8*time.Millisecond, keys...)
	})
}
