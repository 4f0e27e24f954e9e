package compat

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// application is a running program of TestFailover, which describes the protocol.
type application struct {
	t            *testing.T
	input        io.Closer
	ready, ended chan struct{}
}

func startApplication(t *testing.T, name string, command []string, clients *progress) *application {
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitMax)
	t.Cleanup(cancel)
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stderr, cmd.WaitDelay = &stderr, time.Minute
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // The job queues start workers.
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	in, err := cmd.StdinPipe()
	must(t, err)
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	a := &application{t: t, input: in, ready: make(chan struct{}), ended: make(chan struct{})}
	t.Cleanup(func() { <-a.ended })
	go func() {
		defer close(a.ended)
		a.read(out, clients)
		if err := cmd.Wait(); err != nil {
			t.Errorf("%s: %v\n%s", name, err, &stderr)
		}
	}()
	return a
}

func (a *application) read(output io.Reader, clients *progress) {
	for lines := bufio.NewScanner(output); lines.Scan(); {
		var client string
		var began int64
		if lines.Text() == "kill" {
			close(a.ready)
		} else if _, err := fmt.Sscanf(lines.Text(), "ok %s %d", &client, &began); err == nil {
			clients.record(client, time.UnixMilli(began))
		} else if report, ok := strings.CutPrefix(lines.Text(), "error "); ok {
			client, text, _ := strings.Cut(report, " ")
			clients.recordError(client, text)
		} else if strings.HasPrefix(lines.Text(), "doubled ") {
			clients.doubled.Add(1)
		}
	}
}

func (a *application) awaitReady() {
	select {
	case <-a.ready:
	case <-a.ended:
		a.t.Fatal("a program has exited before the first fault")
	}
}

// finishAll lets the programs run their last checks, and waits for them.
func finishAll(all []*application) {
	for _, a := range all {
		a.input.Close()
	}
	for _, a := range all {
		<-a.ended
	}
}

// progress records which clients work, and their errors.
type progress struct {
	doubled atomic.Int64 // the writes that were applied twice

	mu    sync.Mutex
	since time.Time
	// took holds each client's time from since to the end of the first write that began later, or 0.
	took map[string]time.Duration
	// errors holds each client's errors since the last call of takeErrors.
	errors map[string][]string
}

// newProgress expects the given clients, and all others that ever complete a write.
func newProgress(clients ...string) *progress {
	p := &progress{since: time.Now(), took: map[string]time.Duration{}, errors: map[string][]string{}}
	for _, client := range clients {
		p.took[client] = 0
	}
	return p
}

func (p *progress) record(client string, began time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.took[client] == 0 && began.After(p.since) {
		p.took[client] = time.Since(p.since)
	}
}

func (p *progress) recordError(client, text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.errors[client] = append(p.errors[client], text)
}

// takeErrors returns a table with each client's number of errors and its last error, and starts a new count.
func (p *progress) takeErrors() (table string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range slices.Sorted(maps.Keys(p.took)) {
		texts := p.errors[client]
		table += fmt.Sprintf("%5d  %s", len(texts), client)
		if len(texts) > 0 {
			table += fmt.Sprintf(": %.200s", texts[len(texts)-1])
		}
		table += "\n"
	}
	clear(p.errors)
	return table
}

func (p *progress) reset() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.since = time.Now()
	for client := range p.took {
		p.took[client] = 0
	}
}

// summary returns the clients that have not worked since the reset, and a table of the others' times.
func (p *progress) summary() (stuck []string, times string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, client := range slices.Sorted(maps.Keys(p.took)) {
		if p.took[client] == 0 {
			stuck = append(stuck, client)
		} else {
			times += fmt.Sprintf("%5.1f s  %s\n", p.took[client].Seconds(), client)
		}
	}
	return stuck, times
}

// await waits until each client has begun and completed a write, and returns a table of the times.
func (p *progress) await(t *testing.T, when string) string {
	p.reset()
	for began := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		stuck, times := p.summary()
		if len(stuck) == 0 {
			return times
		}
		if t.Failed() || time.Since(began) > recoveryMax {
			t.Fatalf("%v do not work %s; the others took:\n%serrors:\n%s", stuck, when, times, p.takeErrors())
		}
	}
}

func TestProgressCountsErrors(t *testing.T) {
	p := newProgress("failing", "working")
	p.recordError("working", "an earlier error")
	p.takeErrors()
	new(application).read(strings.NewReader("error failing timed out\nerror failing connection refused\n"), p)
	want := "    2  failing: connection refused\n    0  working\n"
	if got := p.takeErrors(); got != want {
		t.Errorf("the table is %q, want %q", got, want)
	}
}

func TestProgressCountsDoubledWrites(t *testing.T) {
	p := newProgress()
	new(application).read(strings.NewReader("doubled a\nok a 1\ndoubled a\n"), p)
	if got := p.doubled.Load(); got != 2 {
		t.Errorf("%d writes were doubled, want 2", got)
	}
}

func TestProgressFindsStuckClients(t *testing.T) {
	p := newProgress("silent")
	p.record("late", time.Now().Add(time.Second))
	p.reset()
	p.record("late", time.Now().Add(-time.Second))
	p.record("working", time.Now().Add(time.Second))
	if stuck, _ := p.summary(); !slices.Equal(stuck, []string{"late", "silent"}) {
		t.Errorf("the stuck clients are %v", stuck)
	}
}
