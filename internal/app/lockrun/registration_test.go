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
		r := &registration{check: Check{Interval: time.Second, Timeout: 5 * time.Second}}
		r.run = func(ctx context.Context, _ []string) error {
			checks++
			return nextCheck(ctx)
		}
		r.update = func(ctx context.Context, present func() bool) error {
			what := map[bool]string{true: "write", false: "remove"}[present()]
			err := nextUpdate(ctx)
			if err == nil {
				note(what)
			}
			return err
		}
		var output strings.Builder
		log := newMessageLog(&output)
		stop := r.start(nil, log)
		if s.signalAt > 0 {
			time.Sleep(s.signalAt)
			r.withdraw(true)
			r.withdraw(true) // A second signal does not wait again.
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

func TestOnlyAnUndeliveredSignalIsWithheld(t *testing.T) {
	for delivered, want := range map[bool]time.Duration{true: 0, false: 2 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			var sent event
			r := &registration{log: newMessageLog(io.Discard), endChecks: func() {}} // Its removal never ends.
			defer r.log.close()
			j := &holder{registration: r, send: func(e any) { sent = e.(event) }}
			j.sendEnding(event{Signal: syscall.SIGINT, Delivered: delivered})
			if sent.Signal != syscall.SIGINT || sent.Withheld != want {
				t.Errorf("delivered %t: sent %v after %v, want %v", delivered, sent.Signal, sent.Withheld, want)
			}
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
