package workload

import (
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/tidwall/redcon"
)

func TestKeysAreNumberedInOrder(t *testing.T) {
	for _, n := range []int{0, 42, 9_999_999, KeysMax - 1} {
		if got, want := string(dataKeys(KeysMax).key([]byte("old"), n)), fmt.Sprintf("key:%08d", n); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// prepareWith loads keys into a server that rejects the first write of every seventh key. It
// returns the accepted writes per key.
func prepareWith(t *testing.T, keys int, rejection string) (writes map[string]int, err error) {
	const valueBytes = 300
	var mu sync.Mutex
	writes, seen := map[string]int{}, map[string]bool{}
	addr := serve(t, func(c redcon.Conn, cmd redcon.Command) {
		mu.Lock()
		defer mu.Unlock()
		key := string(cmd.Args[1])
		first := !seen[key]
		seen[key] = true
		switch {
		case !rightValue(cmd.Args[2], cmd.Args[1], valueBytes):
			c.WriteError("ERR wrong value")
		case first && len(seen)%7 == 0:
			c.WriteError(rejection)
		default:
			writes[key]++
			c.WriteString("OK")
		}
	})
	err = newRESPDriver(Cluster{Addrs: []string{addr}, Keys: keys, ValueBytes: valueBytes}, kahunaDialect{}).Prepare(t.Context())
	mu.Lock()
	defer mu.Unlock()
	return writes, err
}

func TestPrepareWritesEveryKeyOnceDespiteOverload(t *testing.T) {
	const keys = prepareConnections*preparePipeline + 1
	writes, err := prepareWith(t, keys, "TRYAGAIN the queue is full")
	if err != nil || len(writes) != keys {
		t.Fatalf("%d keys written: %v", len(writes), err)
	}
	for _, key := range dataKeys(keys).texts() {
		if writes[key] != 1 {
			t.Fatalf("%s was written %d times", key, writes[key])
		}
	}
}

func TestPrepareStopsAtAnotherError(t *testing.T) {
	if _, err := prepareWith(t, 100, "ERR the disk is full"); err == nil || !strings.Contains(err.Error(), "disk is full") {
		t.Errorf("got %v", err)
	}
}
