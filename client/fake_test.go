package client

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// fake is an in-memory lock server with queues, leases, and waiters that leave with their
// connection.
type fake struct {
	mu    sync.Mutex
	locks map[string]*fakeLock
	token int64
	calls []string // the requests, with their time in seconds
	// overrides a reply; "drop" closes the connection, after the request if "late"
	before func(c string) string
	began  time.Time
	joined sync.WaitGroup
}

type fakeLock struct {
	owner string
	token int64
	ends  time.Time
	queue []string
}

// bubble runs a test with a fake server, in virtual time.
func bubble(t *testing.T, test func(t *testing.T, f *fake)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fake{locks: map[string]*fakeLock{}, token: noHoldToken, began: time.Now()}
		test(t, f)
		synctest.Wait() // A renewal that has just begun may still be dialing.
		f.joined.Wait()
	})
}

func (f *fake) options() Options {
	return Options{Addrs: []string{"fake"}, Dial: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		f.joined.Go(func() { f.serve(theirs) })
		return ours, nil
	}}
}

// claim returns a claim that uses this server.
func (f *fake) claim(t *testing.T, owner string, wait time.Duration, names ...string) *claim {
	h := newClaim(LockRequest{Names: names, Owner: owner, TTL: 15 * time.Second, Wait: wait}, NewPool(f.options()))
	t.Cleanup(h.close)
	return h
}

func (h *claim) close() { h.pool.Close() }

func (f *fake) serve(c net.Conn) {
	defer c.Close()
	commands := make(chan []string)
	gone := make(chan struct{})
	var reading sync.WaitGroup
	defer reading.Wait()
	defer c.Close()
	reading.Go(func() {
		defer close(gone)
		for in := bufio.NewReader(c); ; {
			args, err := request(in)
			if err != nil {
				return
			}
			commands <- args
		}
	})
	defer func() { // read but not consumed
		for {
			select {
			case <-commands:
			case <-gone:
				return
			}
		}
	}()
	defer c.Close()
	var queued [][]string
	multi := false
	for {
		var args []string
		select {
		case args = <-commands:
		case <-gone:
			return
		}
		answer := f.instead(args)
		late := answer == "late drop"
		if late {
			answer = ""
		}
		switch {
		case answer == "drop":
			return
		case answer != "":
		case args[0] == "MULTI":
			multi, queued, answer = true, nil, "+OK\r\n"
		case args[0] == "EXEC":
			answer = fmt.Sprintf("*%d\r\n", len(queued))
			for _, q := range queued {
				answer += f.do(q, gone)
			}
			multi = false
		case multi:
			queued, answer = append(queued, args), "+QUEUED\r\n"
		default:
			answer = f.do(args, gone)
		}
		if late {
			return
		}
		if _, err := io.WriteString(c, answer); err != nil {
			return
		}
	}
}

func request(in *bufio.Reader) ([]string, error) {
	var n int
	if _, err := fmt.Fscanf(in, "*%d\r\n", &n); err != nil {
		return nil, err
	}
	args := make([]string, n)
	for i := range args {
		var size int
		if _, err := fmt.Fscanf(in, "$%d\r\n", &size); err != nil {
			return nil, err
		}
		b := make([]byte, size+2)
		if _, err := io.ReadFull(in, b); err != nil {
			return nil, err
		}
		args[i] = string(b[:size])
	}
	return args, nil
}

func (f *fake) instead(args []string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	call := strings.Join(args, " ")
	if strings.HasPrefix(call, "HELLO 2 SETNAME") {
		return "*0\r\n"
	}
	f.calls = append(f.calls, fmt.Sprintf("%d %s", int(time.Since(f.began).Seconds()), call))
	if strings.HasPrefix(call, "CLIENT SETINFO") {
		return "+OK\r\n"
	}
	if f.before == nil {
		return ""
	}
	return f.before(call)
}

// called returns the requests with a prefix, without their times.
func (f *fake) called(begin string) (all []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.calls {
		if _, call, _ := strings.Cut(c, " "); strings.HasPrefix(call, begin) {
			all = append(all, call)
		}
	}
	return all
}

func (f *fake) do(args []string, gone <-chan struct{}) string {
	switch {
	case args[0] == "PING":
		return "+PONG\r\n"
	case args[0] == "CLUSTER" || args[0] == "TIMESTAMP":
		return "-NOPERM no\r\n"
	case args[0] == "LOCK":
		return f.lock(args, gone)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.at(args[1])
	if args[0] == "LOCKINFO" && l.owner != "" {
		return fmt.Sprintf("*2\r\n+holders\r\n*1\r\n*4\r\n+owner\r\n+%s\r\n+token\r\n:%d\r\n", l.owner, l.token)
	}
	held := len(args) > 2 && l.owner == args[2] && l.matches(args, "TOKEN")
	switch {
	case args[0] == "UNLOCK" && held:
		l.owner = ""
		return ":1\r\n"
	case args[0] == "UNLOCK":
		return ":0\r\n"
	case args[0] == "LOCKEXTEND" && held:
		l.ends = time.Now().Add(ttl(args[3]))
		return fmt.Sprintf(":%d\r\n", l.token)
	}
	return "$-1\r\n"
}

// matches reports whether an option is absent or has the lock's token.
func (l *fakeLock) matches(args []string, option string) bool {
	i := slices.Index(args, option)
	return i < 0 || args[i+1] == decimal(l.token)
}

// at returns the current state of a lock.
func (f *fake) at(name string) *fakeLock {
	l := f.locks[name]
	if l == nil {
		l = &fakeLock{}
		f.locks[name] = l
	}
	if l.owner != "" && !time.Now().Before(l.ends) {
		l.owner = ""
	}
	return l
}

// lock acquires a lock, waiting in its queue.
func (f *fake) lock(args []string, gone <-chan struct{}) string {
	name, owner := args[1], args[2]
	until := time.Now()
	if i := slices.Index(args, "WAIT"); i > 0 {
		until = until.Add(ttl(args[i+1]))
	}
	f.mu.Lock()
	l := f.at(name)
	if l.owner == owner && !l.matches(args, "REPLACE") {
		f.mu.Unlock()
		return "-ERR the owner already holds lock 'x' with another token; see LOCKINFO\r\n"
	}
	if l.owner == owner && slices.Contains(args, "REPLACE") {
		f.token++
		l.token = f.token
	}
	if !slices.Contains(l.queue, owner) {
		l.queue = append(l.queue, owner)
	}
	f.mu.Unlock()
	for {
		token := f.awaitLock(name, owner, ttl(args[3]))
		if token > 0 {
			return fmt.Sprintf(":%d\r\n", token)
		}
		select {
		case <-gone:
		case <-time.After(50 * time.Millisecond):
			if time.Now().Before(until) {
				continue
			}
		}
		f.mu.Lock()
		defer f.mu.Unlock()
		l := f.at(name)
		l.queue = slices.DeleteFunc(l.queue, func(o string) bool { return o == owner })
		return "$-1\r\n"
	}
}

// awaitLock returns a token if the owner is first in the queue, and 0 otherwise.
func (f *fake) awaitLock(name, owner string, ttl time.Duration) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	l := f.at(name)
	if l.owner != owner && (l.owner != "" || l.queue[0] != owner) {
		return 0
	}
	if l.owner == "" {
		f.token++
		l.owner, l.token = owner, f.token
	}
	l.ends = time.Now().Add(ttl)
	l.queue = slices.DeleteFunc(l.queue, func(o string) bool { return o == owner })
	return l.token
}

func ttl(millis string) time.Duration {
	n, err := strconv.Atoi(millis)
	if err != nil {
		panic(err)
	}
	return time.Duration(n) * time.Millisecond
}

// owner returns a lock's current holder and its wait queue.
func (f *fake) owner(name string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.at(name).owner
}

func (f *fake) queue(name string) []string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.at(name).queue)
}

// take grants a lock to an owner unconditionally.
func (f *fake) take(name, owner string, d time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.token++
	l := f.at(name)
	l.owner, l.token, l.ends = owner, f.token, time.Now().Add(d)
}

var errEnough = errors.New("enough")
