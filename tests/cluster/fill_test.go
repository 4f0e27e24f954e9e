package cluster

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"kahuna/internal/op"
	"kahuna/tests/framework"
	"kahuna/tests/framework/wire"
)

var valueBytesFlag = flag.Int("value-bytes", 64<<10, "size of the values that fill a large partition")

// fill writes incompressible values to the first partition through all nodes.
func fill(t *testing.T, p *framework.Cluster, mib int) {
	t.Helper()
	const writers = 6
	members := p.Members()
	var writing sync.WaitGroup
	for w := range writers {
		c, err := wire.Dial(p.Addr(members[w%len(members)], framework.ClientPort), time.Minute)
		if err != nil {
			t.Fatal(err)
		}
		writing.Go(func() {
			defer c.Close()
			noise := rand.NewChaCha8([32]byte{byte(w)})
			value := make([]byte, *valueBytesFlag)
			together := max(1, 64<<10/len(value))
			for i := w; i < mib<<20/len(value)/together; i += writers {
				command, tag := []string{"MSET"}, lowKey(i)
				for j := range together {
					noise.Read(value)
					command = append(command, fmt.Sprintf("{%s}%d", tag, j), string(value))
				}
				// a slow disk makes some writes uncertain; repeating them is harmless
				for done := false; !done; {
					r, err := c.Do(command...)
					if err != nil {
						t.Error(err)
						return
					}
					done = r.Err() == ""
				}
			}
		})
	}
	writing.Wait()
	if t.Failed() {
		t.Fatal(p.Logs())
	}
}

// lowKey returns the i-th key in the first half of the slots.
func lowKey(i int) string {
	for n := 0; ; n++ {
		if key := fmt.Sprintf("big%d.%d", i, n); op.Slot([]byte(key)) < op.Slots/2 {
			return key
		}
	}
}
