package compat

import (
	"fmt"
	"strings"
	"testing"

	"kahuna/commands/scripttest"
)

// TestWaitingForElements blocks clients on lists, like queue workers. Each element must reach
// exactly one of them.
func TestWaitingForElements(t *testing.T) {
	control := scripttest.Dial(t, addr)
	const workers, elements = 4, 40
	got := make(chan string, elements)
	for range workers {
		worker := scripttest.Dial(t, addr)
		go func() {
			for {
				reply, err := worker(strings.Fields("BLPOP queue:urgent queue:normal 0"))
				if err != nil {
					return // the test has ended
				}
				got <- reply
			}
		}()
	}
	for i := range elements {
		switch i % 4 {
		case 0:
			do(t, control, fmt.Sprint("RPUSH queue:normal ", i))
		case 1:
			do(t, control, fmt.Sprint("LPUSH queue:urgent ", i))
		case 2:
			do(t, control, "MULTI")
			do(t, control, fmt.Sprint("RPUSH queue:normal ", i))
			do(t, control, "EXEC")
		case 3:
			for do(t, control, "EXISTS queue:urgent") != ":0\r\n" { // RENAME would overwrite unconsumed elements
			}
			do(t, control, fmt.Sprint("RPUSH elsewhere ", i))
			do(t, control, "RENAME elsewhere queue:urgent")
		}
	}
	seen := map[string]bool{}
	for range elements {
		reply := <-got
		if seen[reply] || !strings.HasPrefix(reply, "*2\r\n$12\r\nqueue:") {
			t.Errorf("%q", reply)
		}
		seen[reply] = true
	}
	waiter := scripttest.Dial(t, addr)
	id := strings.Trim(do(t, waiter, "CLIENT ID"), ":\r\n")
	ended := make(chan string)
	go func() {
		reply, _ := waiter(strings.Fields("BRPOP queue:none 0"))
		ended <- reply
	}()
	for do(t, control, "CLIENT UNBLOCK "+id) != ":1\r\n" {
	}
	if reply := <-ended; reply != "*-1\r\n" {
		t.Errorf("unblocked: %q", reply)
	}
}
