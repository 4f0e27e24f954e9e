package daemon

import (
	"strings"
	"testing"
	"time"
)

// SEQALTER takes effect in its place in every kind of request, through each node.
func TestSeqAlterOnEveryPath(t *testing.T) {
	simulate(t, configWith(t, "partitions", "2"), 3, func(s *simulated) {
		const alter = "SEQALTER {a}s# MAX 20 STEP 5"
		for i, request := range []string{
			alter, "INCR {b}n;" + alter + ";INCR {b}n", "MULTI;" + alter + ";EXEC", "MULTI;INCR {b}n;" + alter + ";EXEC", "BEGIN;" + alter + ";COMMIT",
			`EVAL "return redis.call('SEQALTER', KEYS[1], 'MAX', 20, 'STEP', 5)" 1 {a}s#`,
		} {
			c := s.dial(i % 3)
			c.want("1 2 1", "SEQCREATE {a}s# MAX 2", "SEQNEXT {a}s# COUNT 2 IDEM k")
			c.want(7, strings.Split(request+";SEQNEXT {a}s#", ";")...)
			c.want("1 2 1", "SEQNEXT {a}s# COUNT 2 IDEM k")
			c.want(12, "BEGIN", "SEQALTER {a}s# STEP 1", "ROLLBACK", "SEQNEXT {a}s#")
			c.Close()
		}
	})
}

// PX only shortens the window of a key. A repetition after the window gets a new number.
func TestExpiryOfAnIdempotencyKey(t *testing.T) {
	simulate(t, configWith(t, "sequence-idem-window-ms", "60000"), 1, func(s *simulated) {
		const short, own, long = "SEQNEXT s IDEM short PX 5000", "SEQNEXT s IDEM own", "SEQNEXT s IDEM long PX 3600000"
		c := s.dial(0)
		defer c.Close()
		c.want(3, short, own, long)
		time.Sleep(4 * time.Second)
		c.want(1, short)
		time.Sleep(2 * time.Second)
		c.want(4, short)
		c.want(2, own)
		c.want(3, long)
		time.Sleep(time.Minute)
		c.want(5, long)
	})
}
