package lockrun

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

// recorder is a command that records each action and its time in seconds.
type recorder struct {
	began   time.Time
	ended   chan struct{}
	dies    bool // exits immediately on SIGTERM
	events  []string
	renewed chan time.Time // the supervisor's source of new expiry times
}

func (r *recorder) note(what string) {
	r.events = append(r.events, fmt.Sprintf("%s@%g", what, time.Since(r.began).Seconds()))
}

func (r *recorder) signal(s syscall.Signal) { r.note(s.String()) }
func (r *recorder) end() <-chan struct{}    { return r.ended }

func (r *recorder) terminate() {
	if r.note("term"); r.dies {
		close(r.ended)
	}
}

func (r *recorder) kill() {
	r.note("kill")
	select {
	case <-r.ended:
	default:
		close(r.ended)
	}
}

// supervise supervises a command with a 15 s lease and a 5 s grace period while events happen. It
// returns the recorded actions.
func supervise(t *testing.T, o Options, dies bool, events func(w *supervisor, r *recorder, signals chan<- os.Signal)) (done string, w *supervisor) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := &recorder{began: time.Now(), ended: make(chan struct{}), dies: dies}
		if o.TTL, o.Log = 15*time.Second, io.Discard; o.Grace == 0 {
			o.Grace = 5 * time.Second
		}
		w = newSupervisor(o, "lock", time.Now().Add(o.TTL), r, func() bool { return false })
		r.renewed = make(chan time.Time)
		w.renewed = r.renewed
		signals := make(chan os.Signal, 10)
		var happening sync.WaitGroup
		happening.Go(func() { events(w, r, signals) })
		w.watch(signals)
		happening.Wait()
		done = strings.Join(slices.Compact(r.events), " ")
	})
	return done, w
}

// A command whose lease is not renewed is killed one second before the lease expires.
func TestSupervisorEndsCommandInTime(t *testing.T) {
	tests := map[string]struct {
		onLost OnLost
		dies   bool
		want   string
	}{
		"stubborn": {Term, false, "term@9 kill@14"},
		"obeys":    {Term, true, "term@9 kill@9"}, // the second kill is for its descendants
		"kill":     {Kill, false, "kill@14"},
	}
	for name, x := range tests {
		t.Run(name, func(t *testing.T) {
			done, w := supervise(t, Options{OnLost: x.onLost}, x.dies, func(*supervisor, *recorder, chan<- os.Signal) {})
			if done != x.want || w.lost == nil {
				t.Errorf("%s, lost %v; want %s", done, w.lost, x.want)
			}
		})
	}
}

func TestSupervisorRenewed(t *testing.T) {
	done, w := supervise(t, Options{OnLost: Term}, true, func(w *supervisor, r *recorder, _ chan<- os.Signal) {
		for range 10 {
			time.Sleep(8 * time.Second)
			r.renewed <- time.Now().Add(15 * time.Second)
		}
		close(r.ended)
	})
	if done != "" || w.lost != nil {
		t.Errorf("%s, lost %v", done, w.lost)
	}
	// a late renewal does not cancel the termination
	done, _ = supervise(t, Options{OnLost: Term}, false, func(w *supervisor, r *recorder, _ chan<- os.Signal) {
		time.Sleep(10 * time.Second)
		r.renewed <- time.Now().Add(15 * time.Second)
	})
	if !strings.HasPrefix(done, "term@9 kill@14") {
		t.Error(done)
	}
}

// When the lock is lost, the grace period starts at that moment.
func TestSupervisorTaken(t *testing.T) {
	taken := func(w *supervisor, r *recorder, _ chan<- os.Signal) {
		time.Sleep(2 * time.Second)
		w.taken <- client.ErrLost
		time.Sleep(time.Minute)
		select {
		case <-r.ended:
		default:
			close(r.ended)
		}
	}
	for onLost, want := range map[OnLost]string{Term: "term@2 kill@7", Kill: "kill@2", Continue: ""} {
		if done, w := supervise(t, Options{OnLost: onLost}, false, taken); done != want || w.lost != client.ErrLost {
			t.Errorf("%s: %s, lost %v; want %s", onLost, done, w.lost, want)
		}
	}
}

func TestSupervisorContinues(t *testing.T) {
	done, w := supervise(t, Options{OnLost: Continue}, true, func(w *supervisor, r *recorder, _ chan<- os.Signal) {
		time.Sleep(time.Hour)
		close(r.ended)
	})
	if done != "" || fmt.Sprint(w.lost) != "the lock could not be renewed in time" {
		t.Errorf("%s, lost %v", done, w.lost)
	}
}

func TestSupervisorPassesSignals(t *testing.T) {
	all := []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGCONT}
	pass := func(w *supervisor, r *recorder, signals chan<- os.Signal) {
		for _, s := range all {
			signals <- s
		}
		time.Sleep(time.Second)
		close(r.ended)
	}
	done, _ := supervise(t, Options{OnLost: Term}, false, pass)
	if want := "hangup@0 interrupt@0 terminated@0 user defined signal 1@0 continued@0"; done != want {
		t.Error(done)
	}
	done, _ = supervise(t, Options{OnLost: Term}, false, func(w *supervisor, r *recorder, signals chan<- os.Signal) {
		w.typed = func() bool { return true }
		pass(w, r, signals)
	})
	if want := "hangup@0 terminated@0 user defined signal 1@0 continued@0"; done != want {
		t.Errorf("on a terminal: %s", done)
	}
}

// A command that was stopped for longer than its lease is killed, not continued.
func TestSupervisorResume(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for stopped, want := range map[time.Duration]string{5 * time.Second: "continued@5", 20 * time.Second: "kill@20"} {
			r := &recorder{began: time.Now(), ended: make(chan struct{})}
			o := Options{TTL: 15 * time.Second, Grace: 5 * time.Second, OnLost: Term, Log: io.Discard}
			w := newSupervisor(o, "lock", time.Now().Add(15*time.Second), r, func() bool { return false })
			time.Sleep(stopped)
			if w.resume(); !slices.Equal(r.events, []string{want}) {
				t.Errorf("after %v: %v, want %s", stopped, r.events, want)
			}
		}
	})
}

// A suspend of the machine makes the expiry earlier. A command whose lease has ended gets no grace period.
func TestSupervisorAfterSuspend(t *testing.T) {
	for lostFirst, want := range map[bool]string{false: "kill@2", true: "term@1 kill@2"} {
		done, _ := supervise(t, Options{OnLost: Term}, false, func(w *supervisor, r *recorder, _ chan<- os.Signal) {
			time.Sleep(time.Second)
			if lostFirst {
				w.taken <- client.ErrLost
			}
			time.Sleep(time.Second)
			r.renewed <- time.Now().Add(-time.Hour)
		})
		if done != want {
			t.Errorf("%s; want %s", done, want)
		}
	}
}
