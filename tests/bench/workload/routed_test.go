package workload

import (
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/tidwall/redcon"

	"kahuna/tests/bench/load"
)

// The slot map names the first node for all slots, but the second leads the upper half.
func TestRoutedWorkerFollowsRedirections(t *testing.T) {
	var addrs [2]*net.TCPAddr
	var listeners [2]net.Listener
	var served [2]atomic.Int64
	var redirected atomic.Int64
	for n := range addrs {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		listeners[n], addrs[n] = listener, listener.Addr().(*net.TCPAddr)
	}
	for n, listener := range listeners {
		handle := func(c redcon.Conn, cmd redcon.Command) {
			switch at := int(slot(string(cmd.Args[1]))); {
			case string(cmd.Args[0]) == "CLUSTER":
				c.WriteAny([]any{[]any{0, slots - 1, []any{"127.0.0.1", addrs[0].Port}}})
			case 2*at/slots != n:
				redirected.Add(1)
				c.WriteError(fmt.Sprint("MOVED ", at, " ", addrs[1-n]))
			default:
				served[n].Add(1)
				c.WriteString("OK")
			}
		}
		var serving sync.WaitGroup
		defer serving.Wait()
		defer listener.Close()
		serving.Go(func() { _ = redcon.Serve(listener, handle, nil, nil) })
	}
	const keys, calls = 20, 400
	d := newRoutedDriver(Cluster{Addrs: []string{addrs[0].String(), addrs[1].String()}, Keys: keys})
	defer d.Close()
	w, err := d.Worker(t.Context(), Workload{Kind: Set, Pipeline: 1}, 0)
	for i := 0; i < calls && err == nil; i++ {
		err = w.Do(new(load.Tally))
	}
	if err != nil || served[0].Load()+served[1].Load() != calls || served[1].Load() == 0 || redirected.Load() > keys {
		t.Errorf("the nodes served %d and %d commands and redirected %d: %v", served[0].Load(), served[1].Load(), redirected.Load(), err)
	}
	if wrong, err := w.(*routedWorker).call(isOne, wordSet, w.(*routedWorker).key); wrong == "" || err != nil {
		t.Errorf("OK counts as the reply 1: %v", err)
	}
}
