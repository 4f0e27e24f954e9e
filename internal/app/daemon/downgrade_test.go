package daemon

import (
	"os"
	"regexp"
	"testing"
	"time"

	"kahuna/internal/app/config"
	"kahuna/internal/redis/resp"
)

// The guide's downgrade lets the readers at the front of the queue in, and no writer.
func TestGuideDowngradesALockWithWaiters(t *testing.T) {
	page, err := os.ReadFile("../../../docs/guide/locks.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile(`(?m)^    (LOCK index ci:42 \d+) +#.*\n    (LOCK index ci:42 \d+ SHARED REPLACE) \d+`).FindSubmatch(page)
	if example == nil {
		t.Fatal("the guide has no example of a downgrade")
	}
	simulate(t, config.Default(), 1, func(s *simulated) {
		holder := s.dial(0)
		defer holder.Close()
		exclusive := holder.do(string(example[1]))
		granted := make(chan *resp.Reply, 3)
		for _, request := range []string{"first 30000 SHARED", "writer 30000", "last 30000 SHARED"} {
			c := s.dial(0)
			defer c.Close()
			go func() { granted <- c.try("LOCK index " + request + " WAIT 20000")[0] }()
			time.Sleep(time.Second)
		}
		shared := holder.do(string(example[2]) + " " + plain(exclusive))
		reader := <-granted
		if shared.Int <= exclusive.Int || reader.Int <= shared.Int {
			s.t.Errorf("after token %s, the downgrade returned %s and the first reader got %s", exclusive, shared, reader)
		}
		holders, queue := holder.do("LOCKINFO index").Field("holders").Parts, holder.do("LOCKQUEUE index").Parts
		if len(holders) != 2 || len(queue) != 2 || fieldText(queue[0], "owner") != "writer" {
			s.t.Errorf("the holders are %s, and the waiters %s", holders, queue)
		}
	})
}
