package main

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kahuna/client"
)

// scriptedPool returns a pool whose server gives each command its next reply from a script. A space in
// an array reply stands for a line break.
func scriptedPool(t *testing.T, script map[string][]string) *client.Pool {
	var mu sync.Mutex
	reply := func(command string) string {
		mu.Lock()
		defer mu.Unlock()
		if command == "PING" {
			return "+PONG"
		}
		replies := script[command]
		if len(replies) == 0 {
			return "-ERR unknown command"
		}
		script[command] = replies[1:]
		if strings.HasPrefix(replies[0], "*") {
			return strings.ReplaceAll(replies[0], " ", "\r\n")
		}
		return replies[0]
	}
	dial := func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			for lines := bufio.NewScanner(theirs); lines.Scan(); {
				if strings.HasPrefix(lines.Text(), "*") {
					lines.Scan() // the length of the command's name
					lines.Scan()
					fmt.Fprint(theirs, reply(lines.Text()), "\r\n")
				}
			}
		}()
		return ours, nil
	}
	pool := client.NewPool(client.Options{Addrs: []string{"scripted"}, Dial: dial, NoRouting: true})
	t.Cleanup(func() { pool.Close() })
	return pool
}

func TestFollowListsAgainAfterCollectedHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := scriptedPool(t, map[string][]string{
			"TIMESTAMP": {":10", ":20"},
			"KPREFIX":   {"*2 $-1 *1 *3 $1 a $3 a:1 :1", "*2 $-1 *1 *3 $1 b $3 b:2 :1"},
			// OPEN, and then ADD and READ for each watch.
			"KWATCH": {"+OK", "-ERR the history was collected", "*0", "-NOPERM", "*0"},
		})
		var updates [][]string
		update := func(addresses []string) { updates = append(updates, addresses) }
		err := repeat(t.Context(), func() error { return follow(t.Context(), pool, "web", update) })
		if got, want := fmt.Sprint(updates, err), "[[a:1] [b:2]] NOPERM"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	})
}

func TestRepeatPausesBetweenAttempts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		began := time.Now()
		attempts := 0
		repeat(ctx, func() error {
			attempts++
			if attempts > 11 {
				t.Fatalf("%d attempts in %v", attempts, time.Since(began))
			}
			return client.ErrLost
		})
		if took := time.Since(began); took != 5*time.Second {
			t.Errorf("repeat returned after %v, want 5s", took)
		}
	})
}
