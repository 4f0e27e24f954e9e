package lockrun

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

// outcome is the result of a check or an update, and the time that it takes.
type outcome struct {
	takes time.Duration
	err   error
}

var (
	errCheck     = errors.New("exit status 7")
	errUncertain = &client.ServerError{Text: "UNCERTAIN no reply"}
	errDown      = &client.ServerError{Text: "CLUSTERDOWN no leader"}
)

// outcomes names the outcomes of a scenario. Only a check that is "unkillable" outlasts its context.
var outcomes = map[string]outcome{
	"ok": {}, "fail": {0, errCheck}, "hang": {time.Hour, nil}, "unkillable": {30500 * time.Millisecond, nil},
	"1.9s": {1900 * time.Millisecond, nil}, "4.9s": {4900 * time.Millisecond, nil}, "25s": {25 * time.Second, nil},
	"down": {0, errDown}, "lost": {0, client.ErrLost},
	"slow-down": {3500 * time.Millisecond, errDown}, "slow-unknown": {3500 * time.Millisecond, errUncertain},
}

// scenario describes 40 s of a registration. The last outcome of checks and of updates repeats.
type scenario struct {
	checks, updates string
	// signalAt is the time of a terminating signal, or 0.
	signalAt time.Duration
}

// fakeKeys is a keySet whose other methods are those of a lease that lasts as long as ctx.
type fakeKeys struct {
	updater func(context.Context, func() keyChange) error
	reader  func() (missing, attached []Key, err error)
	ctx     context.Context
}

func (k fakeKeys) update(ctx context.Context, decide func() keyChange) error {
	return k.updater(ctx, decide)
}
func (k fakeKeys) read(context.Context) (missing, attached []Key, err error) { return k.reader() }
func (k fakeKeys) Context() context.Context                                  { return k.ctx }
func (k fakeKeys) Revoke(context.Context) error                              { return client.ErrLost }

var changeNames = map[keyChange]string{writeKeys: "write", removeKeys: "remove", writeMissingKeys: "repair"}

// player returns a function that plays the next outcome of a list.
func player(list string) func(context.Context) error {
	names := strings.Fields(list)
	return func(ctx context.Context) error {
		name := names[0]
		if len(names) > 1 {
			names = names[1:]
		}
		if name == "unkillable" {
			ctx = context.Background()
		}
		select {
		case <-time.After(outcomes[name].takes):
			return outcomes[name].err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// play returns the successful updates and the signal with their times in seconds, the messages, and the number of checks.
func (s scenario) play(t *testing.T) (events, messages string, checks int) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var notes []string
		began := time.Now()
		note := func(what string) {
			mu.Lock()
			defer mu.Unlock()
			notes = append(notes, fmt.Sprintf("%s@%g", what, time.Since(began).Seconds()))
		}
		nextCheck, nextUpdate := player(s.checks), player(s.updates)
		r := &registration{check: Check{Command: "check", Interval: time.Second, Timeout: 5 * time.Second}, repairInterval: time.Hour}
		r.run = func(ctx context.Context, _ []string) error {
			checks++
			return nextCheck(ctx)
		}
		r.keys = fakeKeys{updater: func(ctx context.Context, decide func() keyChange) error {
			what := changeNames[decide()]
			err := nextUpdate(ctx)
			if err == nil {
				note(what)
			}
			return err
		}}
		var output strings.Builder
		log := newMessageLog(&output)
		stop := r.start(nil, log)
		if s.signalAt > 0 {
			time.Sleep(s.signalAt)
			if err := <-r.withdraw(); err != nil {
				log.print(err.Error())
			}
			note("signal")
		}
		time.Sleep(40250*time.Millisecond - time.Since(began))
		stop()
		if time.Since(began) != 40250*time.Millisecond {
			t.Errorf("stop returned after %v", time.Since(began))
		}
		log.close()
		synctest.Wait()
		events, messages = strings.Join(slices.Compact(notes), " "), output.String()
	})
	return events, messages, checks
}

func TestRegistration(t *testing.T) {
	const signalAt = 10500 * time.Millisecond
	for name, x := range map[string]struct {
		scenario
		want string
	}{
		"late start":                 {scenario{"fail fail ok", "ok", 0}, "write@2"},
		"no success":                 {scenario{"fail", "ok", 0}, "remove@2"},
		"two failures in a row":      {scenario{"ok fail fail ok fail fail ok", "ok", 0}, "write@0"},
		"three failures in a row":    {scenario{"ok fail fail fail fail ok", "ok", 0}, "write@0 remove@3 write@5"},
		"slowest healthy check":      {scenario{"4.9s", "ok", 0}, "write@4.9"},
		"hung check":                 {scenario{"ok hang", "ok", 0}, "write@0 remove@16"},
		"unkillable check":           {scenario{"ok unkillable ok", "ok", 0}, "write@0 remove@16 write@31.5"},
		"removal follows slow write": {scenario{"ok fail", "25s ok", 0}, "write@25 remove@25"},
		"write follows slow removal": {scenario{"ok fail fail fail ok", "ok 25s ok", 0}, "write@0 remove@28 write@28"},
		"outage during a removal":    {scenario{"ok fail", "ok down down ok", 0}, "write@0 remove@5"},
		"failed write is dropped":    {scenario{"ok fail", "slow-down ok", 0}, "remove@4.5"},
		"write in doubt is repeated": {scenario{"ok fail", "slow-unknown down ok", 0}, "write@5.5 remove@5.5"},
		"signal":                     {scenario{"ok", "ok", signalAt}, "write@0 remove@10.5 signal@10.5"},
		"signal during a check":      {scenario{"ok 4.9s", "ok", signalAt}, "write@0 remove@10.5 signal@10.5"},
		"signal, slow removal":       {scenario{"ok", "ok 1.9s", signalAt}, "write@0 remove@12.4 signal@12.4"},
		"signal, slower removal":     {scenario{"ok", "ok 25s", signalAt}, "write@0 signal@12.5 remove@35.5"},
		"signal during a write":      {scenario{"ok", "25s ok", signalAt}, "signal@12.5 write@25 remove@25"},
		"signal in an outage":        {scenario{"ok", "ok down", signalAt}, "write@0 signal@12.5"},
		"signal after a loss":        {scenario{"ok", "lost", signalAt}, "signal@10.5"},
	} {
		if got, _, _ := x.play(t); got != x.want {
			t.Errorf("%s: %s; want %s", name, got, x.want)
		}
	}
}

func TestNumberOfChecks(t *testing.T) {
	for s, want := range map[scenario]int{
		{"ok", "hang", 0}:                     41,
		{"ok", "lost", 0}:                     1,
		{"ok", "ok", 2500 * time.Millisecond}: 3,
	} {
		if _, _, got := s.play(t); got != want {
			t.Errorf("%v: %d checks, want %d", s, got, want)
		}
	}
}

func TestOneMessageForEachChange(t *testing.T) {
	s := scenario{"fail fail fail fail ok ok hang", "ok down down ok ok hang", 30 * time.Second}
	const want = `kahuna: the check failed 3 times in a row, so the keys are absent until it succeeds: exit status 7
kahuna: the check succeeded; writing the keys
kahuna: cannot update the keys; retrying: CLUSTERDOWN no leader
kahuna: the check failed 3 times in a row, so the keys are absent until it succeeds: it exceeded --check-timeout of 5s
kahuna: the command is being stopped; removing the keys
kahuna: the keys were not removed within 2s; passing the signal on
`
	if _, got, _ := s.play(t); got != want {
		t.Errorf("the messages are\n%swant\n%s", got, want)
	}
}

func TestWithheldSignals(t *testing.T) {
	const term, hup, interrupt = syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT
	for name, x := range map[string]struct {
		first, second event
		pause         time.Duration // between the two
		want          string        // the signals that are sent at once
	}{
		"undelivered":    {event{Signal: term}, event{Signal: hup}, time.Second, "[hangup]"},
		"delivered":      {event{Signal: interrupt, Delivered: true}, event{Signal: term}, 0, "[interrupt terminated]"},
		"copy":           {event{Signal: term}, event{Signal: term}, repeatWindow, "[]"},
		"delivered copy": {event{Signal: term}, event{Signal: term, Delivered: true}, 0, "[terminated]"},
		"repetition":     {event{Signal: term}, event{Signal: term}, time.Second, "[terminated]"},
		"another signal": {event{Signal: term}, event{Signal: interrupt}, 0, "[terminated interrupt]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			sent := []syscall.Signal{}
			r := &registration{log: newMessageLog(io.Discard), endChecks: func() {}} // Its removal never ends.
			defer r.log.close()
			j := &holder{registration: r, send: func(e any) { sent = append(sent, e.(event).Signal) }}
			j.sendEnding(x.first)
			time.Sleep(x.pause)
			j.sendEnding(x.second)
			if fmt.Sprint(sent) != x.want {
				t.Errorf("%s: sent %v, want %s", name, sent, x.want)
			}
			time.Sleep(withdrawTimeout)
		})
	}
}

// registry is the state of a cluster for a registration without a check, which repairs its key every 3 s.
type registry struct {
	*registration
	t *testing.T

	mu      sync.Mutex
	down    error // the error of every request, or nil
	listed  bool
	grants  int
	expire  context.CancelCauseFunc // ends the last lease
	changes []string
}

func (g *registry) with(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
}

func (g *registry) newLease(context.Context) (keySet, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.down != nil {
		return nil, g.down
	}
	g.grants++
	var k fakeKeys
	k.ctx, g.expire = context.WithCancelCause(g.t.Context())
	k.updater = func(_ context.Context, decide func() keyChange) error {
		g.mu.Lock()
		defer g.mu.Unlock()
		if change := decide(); g.down == nil {
			g.listed, g.changes = change != removeKeys, append(g.changes, changeNames[change])
		}
		return g.down
	}
	k.reader = func() (missing, attached []Key, err error) {
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.listed {
			return nil, []Key{{Name: "k"}}, g.down
		}
		return []Key{{Name: "k"}}, nil, g.down
	}
	return k, nil
}

// after requires the updates of the next time, and the number of leases so far.
func (g *registry) after(d time.Duration, changes string, grants int) {
	g.t.Helper()
	time.Sleep(d)
	synctest.Wait()
	g.mu.Lock()
	defer g.mu.Unlock()
	if got := strings.Join(g.changes, " "); got != changes || g.grants != grants {
		g.t.Errorf("the updates are %q after %d leases, want %q after %d", got, g.grants, changes, grants)
	}
	g.changes = nil
}

// withRegistry starts a registration that has no lease yet, and returns its messages.
func withRegistry(t *testing.T, test func(g *registry)) string {
	var output strings.Builder
	synctest.Test(t, func(t *testing.T) {
		g := &registry{t: t}
		g.registration = &registration{grant: g.newLease, repairInterval: 3 * time.Second, drain: 5 * time.Second}
		log := newMessageLog(&output)
		defer log.close()
		stop := g.start(nil, log)
		g.after(3*time.Second, "write", 1)
		test(g)
		stop()
		if err := g.release(t.Context()); err != nil {
			t.Errorf("the release of a lost lease failed: %v", err)
		}
	})
	return strings.TrimPrefix(output.String(), "kahuna: registered on a new lease\n")
}

func TestMissingKeyIsWrittenAgain(t *testing.T) {
	messages := withRegistry(t, func(g *registry) {
		g.after(time.Hour, "", 1)
		g.with(func() { g.down = errDown })
		g.after(time.Hour, "", 1)
		g.with(func() { g.down = &client.ServerError{Text: "NOPERM"} })
		g.after(time.Hour, "", 1)
		g.with(func() { g.down, g.listed = nil, false })
		g.after(3*time.Second, "repair", 1)
	})
	if want := "kahuna: cannot check that the keys exist: NOPERM\nkahuna: the key \"k\" was missing, and has been written again\n"; messages != want {
		t.Errorf("the messages are %q", messages)
	}
}

func TestLostLeaseIsReplaced(t *testing.T) {
	messages := withRegistry(t, func(g *registry) {
		g.with(func() {
			g.down = errDown
			g.expire(client.ErrLost)
		})
		g.after(time.Hour, "", 1)
		g.with(func() { g.down = &client.ServerError{Text: "WRONGPASS"} }) // after a restore
		g.after(time.Hour, "", 1)
		g.with(func() { g.down = nil })
		g.after(3*time.Second, "write", 2)
	})
	if strings.Count(messages, "\n") != 4 || strings.Count(messages, "cannot get a lease") != 2 {
		t.Errorf("the messages are %q", messages)
	}
}

func TestDrainFollowsTheRemoval(t *testing.T) {
	for down, want := range map[error]time.Duration{nil: 5 * time.Second, errDown: withdrawTimeout} {
		withRegistry(t, func(g *registry) {
			g.with(func() { g.down = down })
			began := time.Now()
			<-g.withdraw()
			if took := time.Since(began); took != want {
				t.Errorf("with the error %v, the signal waits for %v, want %v", down, took, want)
			}
			g.with(func() { g.down = nil })
			g.after(time.Hour, "remove", 1)
		})
	}
}

// Under systemd, the job gets SIGTERM at once, and the holder's copy arrives after the removal of the keys.
func TestWithheldSignalIsACopy(t *testing.T) {
	for withheld, want := range map[time.Duration]int{2 * time.Second: 1, time.Second: 2} {
		synctest.Test(t, func(t *testing.T) {
			w, r := supervised(t, Term)
			w.passOwn(syscall.SIGTERM)
			time.Sleep(2100 * time.Millisecond)
			w.pass(event{Signal: syscall.SIGTERM, Withheld: withheld})
			if len(r.actions) != want {
				t.Errorf("withheld for %v: %v, want %d signals", withheld, r.actions, want)
			}
		})
	}
}
